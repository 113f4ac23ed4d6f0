package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const (
	// hugeBuffer gives a connection the largest scale of windows. Firewalls then never take an inner window for a
	// smaller one than it is. The buffer takes no memory while it is empty.
	hugeBuffer = 1<<30 - 1
	// patience is how long written data may go unacknowledged.
	patience = 700 * time.Millisecond

	// What golang.org/x/sys/unix lacks of linux/tcp.h.
	recvQueue, sendQueue = 1, 2
	optTimestamps        = 1
	timestampsSize       = 12
)

// control calls fn with a socket's file.
func control(c syscall.RawConn, fn func(fd int) error) (err error) {
	cerr := c.Control(func(fd uintptr) { err = fn(int(fd)) })
	return errors.Join(cerr, err)
}

func withSocket(c net.Conn, fn func(fd int) error) error {
	raw, err := c.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	return control(raw, fn)
}

// prepare returns the options of a new socket. It ends with a reset, because a closing socket would go on answering.
func prepare(size int) func(_, _ string, c syscall.RawConn) error {
	return func(_, _ string, c syscall.RawConn) error {
		return control(c, func(fd int) error {
			return errors.Join(
				unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, hugeBuffer),
				unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}),
				unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_USER_TIMEOUT, int(patience.Milliseconds())),
				unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, size))
		})
	}
}

// Listen implements plaintcp.Kernel.
func (k *Kernel) Listen(ctx context.Context, at netip.AddrPort) (l net.Listener, err error) {
	cfg := net.ListenConfig{Control: prepare(0), KeepAlive: -1}
	cfg.SetMultipathTCP(false)
	err = nl.Do(k.cfg.Host, func() error { l, err = cfg.Listen(ctx, "tcp", at.String()); return err })
	return l, err
}

// Dial implements plaintcp.Kernel.
func (k *Kernel) Dial(ctx context.Context, from netip.Addr, to netip.AddrPort, size int) (c net.Conn, err error) {
	d := net.Dialer{Control: prepare(size), KeepAlive: -1}
	err = nl.Do(k.cfg.Host, func() error {
		tcp, err := d.DialTCP(ctx, "tcp", netip.AddrPortFrom(from, 0), to)
		if err == nil {
			c = tcp
		}
		return err
	})
	return c, err
}

// Position implements plaintcp.Kernel. Only a socket in the mode for repairs tells its sequence numbers.
func (k *Kernel) Position(c net.Conn) (p plaintcp.Position, err error) {
	err = withSocket(c, func(fd int) error {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil {
			return err
		}
		if p.Size = int(info.Snd_mss); info.Options&optTimestamps != 0 {
			p.Size += timestampsSize
		}
		next := func(queue int) uint32 {
			serr := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR_QUEUE, queue)
			n, gerr := unix.GetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUEUE_SEQ)
			err = errors.Join(err, serr, gerr)
			return uint32(n)
		}
		if err = unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_ON); err != nil {
			return err
		}
		// In this order: while the queue for sending is selected, the kernel only pretends to retransmit.
		p.Seq, p.Ack = next(sendQueue), next(recvQueue)
		return errors.Join(err, unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_REPAIR, unix.TCP_REPAIR_OFF_NO_WP))
	})
	if err != nil {
		return p, fmt.Errorf("read the sequence numbers of a connection: %w", err)
	}
	return p, nil
}

// silence acknowledges what a socket has received, waits until its own data is acknowledged, and makes it deaf. It then
// sends nothing more that the other node could take for the inner connection's. It still keeps its port, and its entry
// in the host's conntrack, which keeps the NAT of tasks off that port.
func silence(ctx context.Context, c net.Conn) error {
	return withSocket(c, func(fd int) error {
		if err := unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1); err != nil {
			return err
		}
		for wait := time.Millisecond; ; wait *= 2 {
			if n, err := unix.IoctlGetInt(fd, unix.SIOCOUTQ); err != nil {
				return err
			} else if n == 0 {
				break
			}
			if !sleep.For(ctx, wait) {
				return ctx.Err()
			}
		}
		none := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K}
		return unix.SetsockoptSockFprog(fd, unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &none})
	})
}

// ends returns a connection's addresses.
func ends(c net.Conn) (local, remote netip.AddrPort) {
	of := func(a net.Addr) netip.AddrPort {
		p := a.(*net.TCPAddr).AddrPort()
		return netip.AddrPortFrom(p.Addr().Unmap(), p.Port())
	}
	return of(c.LocalAddr()), of(c.RemoteAddr())
}
