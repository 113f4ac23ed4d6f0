//go:build !linux

package peer

import "net"

// limitBackoff does nothing: only Linux has nodes.
func limitBackoff(*net.TCPConn) {}
