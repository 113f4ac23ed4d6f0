package proxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/agent/internal/listen"
)

// unsentBytes bounds what waits in the kernel for a client. With megabytes there, a client that reads slowly would
// look like one that has stalled.
const unsentBytes = 256 << 10

// listenOn opens a socket on all addresses of both IP versions.
func listenOn(port uint16) (fd int, err error) {
	var config net.ListenConfig
	config.SetMultipathTCP(false)
	ln, err := config.Listen(context.Background(), "tcp", fmt.Sprintf(":%d", port))
	if errors.Is(err, unix.EADDRINUSE) {
		owner := "another program"
		if name := listen.PortOwner("tcp", port); name != "" {
			owner = name
		}
		return -1, fmt.Errorf("routes need port %d/tcp, which is in use by %s: stop that program, or keep the proxy "+
			"off this node with 'shoal route config --constraint-add'", port, owner)
	}
	if err != nil {
		return -1, err
	}
	defer ln.Close()
	raw, err := ln.(syscall.Conn).SyscallConn()
	if err != nil {
		return -1, err
	}
	closed := raw.Control(func(s uintptr) {
		// With IP_TRANSPARENT, connections can still send after their floating address has moved to another node.
		err = os.NewSyscallError("setsockopt", errors.Join(unix.SetsockoptInt(int(s), unix.SOL_IP, unix.IP_TRANSPARENT, 1),
			unix.SetsockoptInt(int(s), unix.SOL_TCP, unix.TCP_NOTSENT_LOWAT, unsentBytes)))
		if err == nil {
			fd, err = unix.FcntlInt(s, unix.F_DUPFD_CLOEXEC, 0)
		}
	})
	return fd, errors.Join(closed, err)
}
