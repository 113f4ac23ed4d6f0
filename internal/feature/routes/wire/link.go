package wire

import (
	"errors"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fdmsg"
)

// Pair returns a connection, and its other end as a file to send.
func Pair() (c *net.UnixConn, other int, err error) {
	fds, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_SEQPACKET|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, -1, os.NewSyscallError("socketpair", err)
	}
	if c, err = Conn(fds[0]); err != nil {
		fdmsg.CloseFDs(fds[1:])
		return nil, -1, err
	}
	return c, fds[1], nil
}

// Conn turns an end of a Pair into a connection, and closes fd.
func Conn(fd int) (*net.UnixConn, error) {
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	c, err := net.FileConn(f)
	if err != nil {
		return nil, err
	}
	if u, ok := c.(*net.UnixConn); ok {
		return u, nil
	}
	c.Close()
	return nil, errors.New("the file is not a unix socket")
}
