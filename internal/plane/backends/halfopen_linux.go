package backends

import (
	"errors"
	"syscall"
)

// halfOpen has a socket hold back the last packet of its handshake for 200 ms, and close with a reset. So a server's program
// never gets the connection. MariaDB would count it as an error, and block the node after 100 of them.
func halfOpen(_, _ string, c syscall.RawConn) (failed error) {
	err := c.Control(func(fd uintptr) {
		failed = errors.Join(syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_DEFER_ACCEPT, 1),
			syscall.SetsockoptLinger(int(fd), syscall.SOL_SOCKET, syscall.SO_LINGER, &syscall.Linger{Onoff: 1}))
	})
	return errors.Join(err, failed)
}
