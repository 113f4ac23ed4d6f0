// Package fdmsg sends JSON values with open files over SOCK_SEQPACKET sockets, a message each.
package fdmsg

import (
	"encoding/json"
	"fmt"
	"io"
	"net"
	"os"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/unixsock"
)

const (
	maxMessage = 64 << 10 // bytes
	maxFiles   = 253      // of a message: the kernel's limit
)

// Dial connects to the socket at path.
func Dial(path string) (*net.UnixConn, error) {
	return net.DialUnix("unixpacket", nil, &net.UnixAddr{Name: path, Net: "unixpacket"})
}

// Listen opens a socket at path, which only its owner can connect to. The path stays after Close.
func Listen(path string) (*net.UnixListener, error) {
	ln, err := unixsock.Listen("unixpacket", path, 0o600)
	if err == nil {
		ln.SetUnlinkOnClose(false) // by then the name may be another's
	}
	return ln, err
}

// Send sends one message.
func Send(c *net.UnixConn, v any, fds ...int) error {
	b, err := json.Marshal(v)
	if err != nil {
		return err
	}
	var oob []byte
	if len(fds) > 0 {
		oob = unix.UnixRights(fds...)
	}
	_, _, err = c.WriteMsgUnix(b, oob, nil)
	return err
}

// Receive reads one message and the files that came with it. io.EOF: the other end has gone.
func Receive(c *net.UnixConn, v any) ([]*os.File, error) {
	fds, err := ReceiveFDs(c, v)
	var files []*os.File
	for _, fd := range fds {
		files = append(files, os.NewFile(uintptr(fd), "received"))
	}
	return files, err
}

// await waits for a message, and returns its size. An agent waits for each of its shims, and needs no buffer meanwhile.
func await(c *net.UnixConn) (size int, err error) {
	raw, err := c.SyscallConn()
	if err != nil {
		return 0, err
	}
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		for failed = unix.EINTR; failed == unix.EINTR; {
			size, _, failed = unix.Recvfrom(int(fd), nil, unix.MSG_PEEK|unix.MSG_TRUNC)
		}
		return failed != unix.EAGAIN
	})
	if err != nil {
		return 0, err
	}
	return size, os.NewSyscallError("recvfrom", failed)
}

// ReceiveFDs is Receive for a process that only keeps the files. An os.File of a socket would have
// Go's runtime wake up for each packet.
func ReceiveFDs(c *net.UnixConn, v any) ([]int, error) {
	size, err := await(c)
	if err != nil {
		return nil, err
	}
	buf := make([]byte, min(max(size, 1), maxMessage))
	oob := make([]byte, unix.CmsgSpace(4*maxFiles))
	n, oobn, _, _, err := c.ReadMsgUnix(buf, oob)
	if err != nil {
		return nil, err
	}
	if n == 0 {
		return nil, io.EOF
	}
	var all []int
	if oobn > 0 {
		msgs, err := unix.ParseSocketControlMessage(oob[:oobn])
		if err != nil {
			return nil, err
		}
		for _, m := range msgs {
			fds, err := unix.ParseUnixRights(&m)
			if err != nil {
				CloseFDs(all)
				return nil, err
			}
			for _, fd := range fds {
				unix.CloseOnExec(fd)
			}
			all = append(all, fds...)
		}
	}
	if err := json.Unmarshal(buf[:n], v); err != nil {
		CloseFDs(all)
		return nil, fmt.Errorf("message of %d bytes: %w", n, err)
	}
	return all, nil
}

// CloseFDs closes files.
func CloseFDs(fds []int) {
	for _, fd := range fds {
		_ = unix.Close(fd)
	}
}
