// Package unixsock opens unix sockets that only some users may connect to.
package unixsock

import (
	"context"
	"errors"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Listen opens a socket of the network "unix" or "unixpacket". Its file never allows more than mode does.
// It leaves the umask alone, which also applies to the files that other goroutines create meanwhile.
func Listen(network, path string, mode os.FileMode) (*net.UnixListener, error) {
	// Linux gives the file the mode that the socket has when it is bound, less the umask.
	config := net.ListenConfig{Control: func(_, _ string, c syscall.RawConn) error {
		var refused error
		err := c.Control(func(fd uintptr) { refused = unix.Fchmod(int(fd), uint32(mode)) })
		return errors.Join(err, refused)
	}}
	ln, err := config.Listen(context.Background(), network, path)
	if err != nil {
		return nil, err
	}
	if err := os.Chmod(path, mode); err != nil {
		return nil, errors.Join(err, ln.Close())
	}
	return ln.(*net.UnixListener), nil
}
