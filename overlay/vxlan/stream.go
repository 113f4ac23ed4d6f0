package vxlan

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/overlay"
)

// Nodes also probe their paths with TCP, because a card can spoil what it is asked to sum up or to split, while echoes
// pass. The probes' VXLAN device offloads nothing, except for the instant of one write. So a node's answers don't
// depend on its own card, and a write that arrives only when it is repeated shows a fault of the writer's card.

const (
	streamPort     = 9    // discard (RFC 863), only in the probes' namespace
	streamSegment  = 1000 // bytes: fits any usual link, while two don't fit Ethernet
	streamSegments = 8    // fewer than TCP's first window, so all are sent at once
	streamClients  = 64   // that are served at a time
	streamLife     = 10 * time.Second

	// Waits are counted in looks, so that a stall of this process fails no probe.
	streamLook  = 4 * time.Millisecond
	streamLooks = 300 // for a handshake, or for the acknowledgement: TCP repeats a SYN after a second
	sendLooks   = 10  // until a write has left its socket
)

// Serve takes the other nodes' probes of TCP until the Prober is closed.
func (p *Prober) Serve() error {
	var l net.Listener
	err := nl.Do(p.space.name, func() (err error) {
		if err = nl.SetChecksumOffload(overlay.VXLANDev, false); err == nil {
			l, err = net.Listen("tcp4", ":"+strconv.Itoa(streamPort))
		}
		return err
	})
	if err != nil {
		return fmt.Errorf("answer probes of TCP in namespace %s: %w", p.space.name, err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	p.server = &discarder{listener: l, cancel: cancel}
	p.server.wg.Go(func() { p.server.run(ctx) })
	return nil
}

// discarder is the server of the probes.
type discarder struct {
	listener net.Listener
	cancel   context.CancelFunc
	wg       sync.WaitGroup
}

func (d *discarder) run(ctx context.Context) {
	places := make(chan struct{}, streamClients)
	for ctx.Err() == nil {
		places <- struct{}{}
		c, err := d.listener.Accept()
		if err != nil {
			<-places
			sleep.For(ctx, time.Second) // the process may be out of files
			continue
		}
		d.wg.Go(func() { discard(ctx, c.(*net.TCPConn)); <-places })
	}
}

// close returns when all its sockets are closed.
func (d *discarder) close() {
	d.cancel()
	_ = d.listener.Close()
	d.wg.Wait()
}

// discard reads a probe. It ends with a reset, because a closing socket would keep a removed namespace and its VNI.
func discard(ctx context.Context, c *net.TCPConn) {
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	if c.SetLinger(0) == nil && c.SetDeadline(time.Now().Add(streamLife)) == nil {
		_, _ = io.CopyN(io.Discard, c, streamSegment*streamSegments+1)
	}
}

// tcpProbe is one connection of [Prober.Stream].
type tcpProbe struct {
	fd   int
	info *unix.TCPInfo
	err  error
}

// Stream connects to nodes by their routers' addresses, and writes several segments to each at once. With offload,
// this node's card gets them as one packet. It tells for each node, by its index, whether segments had to be sent again.
// The error is ECONNREFUSED if the node serves no probes, and os.ErrDeadlineExceeded if TCP got nowhere.
//
// One call at a time may run in a namespace.
func (p *Prober) Stream(ctx context.Context, to []netip.Addr, offload bool, result func(i int, resent bool, err error)) error {
	var streams []*tcpProbe
	defer func() {
		for _, s := range streams {
			unix.Close(s.fd)
		}
	}()
	err := nl.Do(p.space.name, func() error {
		if err := nl.SetChecksumOffload(overlay.VXLANDev, false); err != nil {
			return err
		}
		for _, a := range to {
			s, err := dialStream(a)
			if err != nil {
				return err
			}
			streams = append(streams, s)
		}
		awaitStreams(ctx, streams, streamLooks, func(i *unix.TCPInfo) bool { return i.State == unix.BPF_TCP_ESTABLISHED }, os.ErrDeadlineExceeded)
		return writeStreams(ctx, streams, offload)
	})
	if err != nil {
		return fmt.Errorf("probe TCP in namespace %s: %w", p.space.name, err)
	}
	awaitStreams(ctx, streams, streamLooks, func(i *unix.TCPInfo) bool { return i.Unacked+i.Notsent_bytes == 0 }, os.ErrDeadlineExceeded)
	if err := ctx.Err(); err != nil {
		return err
	}
	for i, s := range streams {
		// TCP also repeats a single segment when an answer is late. An offloaded packet has at least two.
		result(i, s.err == nil && s.info.Bytes_retrans > streamSegment, s.err)
	}
	return nil
}

// dialStream begins to connect, within nl.Do.
func dialStream(to netip.Addr) (*tcpProbe, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("socket", err)
	}
	s := &tcpProbe{fd: fd}
	s.err = errors.Join(
		unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &unix.Linger{Onoff: 1}), // as in discard
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_MAXSEG, streamSegment),
		unix.SetsockoptInt(fd, unix.IPPROTO_TCP, unix.TCP_NODELAY, 1))
	if err := unix.Connect(fd, &unix.SockaddrInet4{Addr: to.As4(), Port: streamPort}); !errors.Is(err, unix.EINPROGRESS) {
		s.err = errors.Join(s.err, err)
	}
	return s, nil
}

// writeStreams writes to the streams that are connected, within nl.Do.
func writeStreams(ctx context.Context, streams []*tcpProbe, offload bool) error {
	if err := nl.SetChecksumOffload(overlay.VXLANDev, offload); err != nil {
		return err
	}
	data := make([]byte, streamSegment*streamSegments)
	for _, s := range streams {
		if s.err == nil {
			s.err = unix.Send(s.fd, data, unix.MSG_NOSIGNAL)
		}
	}
	awaitStreams(ctx, streams, sendLooks, func(i *unix.TCPInfo) bool { return i.Notsent_bytes == 0 }, nil)
	return nl.SetChecksumOffload(overlay.VXLANDev, false)
}

// awaitStreams waits until each stream is ready or has failed. Those that are neither get the error late.
func awaitStreams(ctx context.Context, streams []*tcpProbe, looks int, ready func(*unix.TCPInfo) bool, late error) {
	waiting := slices.Clone(streams)
	for range looks {
		waiting = slices.DeleteFunc(waiting, func(s *tcpProbe) bool { return !s.look() || ready(s.info) })
		if len(waiting) == 0 || !sleep.For(ctx, streamLook) {
			break
		}
	}
	for _, s := range waiting {
		s.err = late
	}
}

// look reads a stream's state, and reports whether it is still without an error.
func (s *tcpProbe) look() bool {
	if s.err != nil {
		return false
	}
	if s.info, s.err = unix.GetsockoptTCPInfo(s.fd, unix.IPPROTO_TCP, unix.TCP_INFO); s.err == nil && s.info.State == unix.BPF_TCP_CLOSE {
		s.err = unix.ECONNREFUSED // by a reset, which has passed the cards as well
	}
	return s.err == nil
}
