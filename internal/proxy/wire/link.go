package wire

import (
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/fdmsg"
)

const (
	partSize = 32 << 10  // bytes; in base64 it fits a message of package fdmsg
	maxValue = 256 << 20 // bytes
)

// part is a piece of a value's JSON.
type part struct {
	Data []byte `json:"data"`
	More bool   `json:"more,omitempty"`
}

// Send sends a value of any size, with open files. Only one goroutine may send on a connection at a time.
func Send(c *net.UnixConn, v any, fds ...int) error {
	data, err := json.Marshal(v)
	if err != nil {
		return err
	}
	for ; len(data) > partSize; data = data[partSize:] {
		if err := fdmsg.Send(c, part{data[:partSize], true}); err != nil {
			return err
		}
	}
	return fdmsg.Send(c, part{Data: data}, fds...)
}

// Receive reads what Send has sent. The caller owns the files.
func Receive(c *net.UnixConn, v any) (fds []int, err error) {
	var data []byte
	for {
		var p part
		if fds, err = fdmsg.ReceiveFDs(c, &p); err != nil {
			return nil, err
		}
		if data = append(data, p.Data...); !p.More {
			break
		}
		if fdmsg.CloseFDs(fds); len(data) > maxValue {
			return nil, fmt.Errorf("the message is larger than %d MiB", maxValue>>20)
		}
	}
	if err := json.Unmarshal(data, v); err != nil {
		fdmsg.CloseFDs(fds)
		return nil, err
	}
	return fds, nil
}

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
