//go:build !linux

package peer

import (
	"net"
	"time"
)

// setUserTimeout does nothing: only Linux has TCP_USER_TIMEOUT. Keepalives still detect a dead peer of an idle
// connection.
func setUserTimeout(*net.TCPConn, time.Duration) error { return nil }
