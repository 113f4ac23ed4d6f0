package fdmsg

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// Sockets are the UDP socket and the TCP listener of a name server, as descriptors. A process that only keeps them
// uses this form, because Go's runtime wakes up for each packet on a socket of package net.
type Sockets [2]int

// Detach returns two sockets as descriptors, and closes pc and ln.
func Detach(pc net.PacketConn, ln net.Listener) (Sockets, error) {
	udp, udpErr := detach(pc)
	tcp, tcpErr := detach(ln)
	s, err := Sockets{udp, tcp}, errors.Join(udpErr, tcpErr)
	if err != nil {
		s.Close()
	}
	return s, err
}

func detach(socket io.Closer) (fd int, err error) {
	defer socket.Close()
	c, ok := socket.(syscall.Conn)
	if !ok {
		return -1, fmt.Errorf("%T is not a socket", socket)
	}
	raw, err := c.SyscallConn()
	if err != nil {
		return -1, err
	}
	fd = -1
	closed := raw.Control(func(of uintptr) { fd, err = dup(int(of)) })
	return fd, errors.Join(closed, err)
}

func dup(fd int) (int, error) {
	fd, err := unix.FcntlInt(uintptr(fd), unix.F_DUPFD_CLOEXEC, 0)
	return fd, os.NewSyscallError("fcntl", err)
}

// Open returns copies of the sockets to read from.
func (s Sockets) Open() (net.PacketConn, net.Listener, error) {
	pc, err := open(s[0], net.FilePacketConn)
	if err != nil {
		return nil, nil, err
	}
	ln, err := open(s[1], net.FileListener)
	if err != nil {
		return nil, nil, errors.Join(err, pc.Close())
	}
	return pc, ln, nil
}

func open[T any](fd int, convert func(*os.File) (T, error)) (socket T, err error) {
	if fd, err = dup(fd); err != nil {
		return socket, err
	}
	f := os.NewFile(uintptr(fd), "socket")
	defer f.Close()
	return convert(f)
}

// Inode identifies the sockets in every process that has them. It is 0 if they are closed.
func (s Sockets) Inode() uint64 {
	var st unix.Stat_t
	if unix.Fstat(s[0], &st) != nil {
		return 0
	}
	return st.Ino
}

// Close closes the descriptors.
func (s Sockets) Close() { CloseFDs(s[:]) }
