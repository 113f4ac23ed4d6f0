package onnode

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"sync"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

const (
	firstBytesTime = 5 * time.Second
	managerTime    = 3 * time.Second // to connect to one
	// maxGuests bounds the connections that are being sorted or passed on, and guestsPerSource those of one address.
	maxGuests       = 2048
	guestsPerSource = 64

	// segmentSize, in bytes, gets both directions of a connection through narrow paths that drop ICMP.
	segmentSize = 1220

	tlsHeader  = 5 // bytes of a record; the last two have its length
	maxRecord  = 16 << 10
	acceptRest = 50 * time.Millisecond
)

// forManagers are the protocols of ALPN that a worker passes on: those of nodes that join or are lost, and of users.
var forManagers = [][]byte{[]byte(peer.ProtoAPI), []byte("shoal-user")}

// door is the control port of a node in the mesh. Of the connections from outside, it gives links to the mesh's process.
// A worker passes those for managers on without reading them, because the managers may all be behind NATs.
type door struct {
	net.Listener
	n      *Node
	ctx    context.Context
	cancel context.CancelFunc
	wg     sync.WaitGroup
	conns  chan net.Conn

	mu     sync.Mutex
	guests map[netip.Addr]int
	total  int
}

// Door returns the listener that the node's own servers accept from. Closing it closes ln.
func (n *Node) Door(ln *net.TCPListener) net.Listener {
	if id := n.cfg.Self.Get(); !id.InMesh() {
		return ln
	}
	if raw, err := ln.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_MAXSEG, segmentSize)
		})
	}
	d := &door{Listener: ln, n: n, conns: make(chan net.Conn), guests: map[netip.Addr]int{}}
	d.ctx, d.cancel = context.WithCancel(context.Background())
	d.wg.Go(d.run)
	return d
}

func (d *door) Accept() (net.Conn, error) {
	select {
	case c := <-d.conns:
		return c, nil
	case <-d.ctx.Done():
		return nil, net.ErrClosed
	}
}

func (d *door) Close() error {
	d.cancel()
	defer d.wg.Wait()
	return d.Listener.Close()
}

func (d *door) run() {
	for d.ctx.Err() == nil {
		c, err := d.Listener.Accept()
		tcp, ok := c.(*net.TCPConn)
		if err != nil || !ok {
			sleep.For(d.ctx, acceptRest)
			continue
		}
		switch from := addrOf(c.RemoteAddr()); {
		case spec.InMesh(from):
			d.give(c)
		case from.IsLinkLocalUnicast() || reserved.EgressLinks.Contains(from) || !d.count(from, 1): // a task, or one too many
			_ = c.Close()
		default:
			d.wg.Go(func() {
				defer d.count(from, -1)
				d.sort(tcp)
			})
		}
	}
}

func addrOf(a net.Addr) netip.Addr {
	if tcp, ok := a.(*net.TCPAddr); ok {
		return tcp.AddrPort().Addr().Unmap()
	}
	return netip.Addr{}
}

// count adds or removes a guest. It reports whether there was room.
func (d *door) count(from netip.Addr, change int) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	if change > 0 && (d.total >= maxGuests || d.guests[from] >= guestsPerSource) {
		return false
	}
	d.total += change
	if d.guests[from] += change; d.guests[from] == 0 {
		delete(d.guests, from)
	}
	return true
}

func (d *door) give(c net.Conn) {
	select {
	case d.conns <- c:
	case <-d.ctx.Done():
		_ = c.Close()
	}
}

func (d *door) sort(c *net.TCPConn) {
	stop := context.AfterFunc(d.ctx, func() { _ = c.Close() })
	defer stop()
	first, err := peek(c)
	switch {
	case err != nil:
	case bytes.HasPrefix(first, []byte(mesh.LinkGreeting)):
		d.n.mu.Lock()
		p := d.n.process
		d.n.mu.Unlock()
		if p != nil {
			_ = p.Take(c) // else the other node dials again
		}
	case d.n.cfg.Self.Get().Role == spec.RoleWorker && (bytes.Contains(first, forManagers[0]) || bytes.Contains(first, forManagers[1])):
		d.passOn(c)
	default:
		d.give(c)
		return
	}
	_ = c.Close()
}

// peek waits for a link's greeting or the first record of TLS, and leaves it unread.
func peek(c *net.TCPConn) (first []byte, _ error) {
	raw, err := c.SyscallConn()
	if err = errors.Join(err, c.SetReadDeadline(time.Now().Add(firstBytesTime))); err != nil {
		return nil, err
	}
	buf := make([]byte, tlsHeader+maxRecord)
	var failed error
	err = raw.Read(func(fd uintptr) bool {
		var n int
		if n, _, failed = syscall.Recvfrom(int(fd), buf, syscall.MSG_PEEK); failed != nil || n == 0 {
			return !errors.Is(failed, syscall.EAGAIN)
		}
		first = buf[:n]
		return complete(first)
	})
	return first, errors.Join(err, failed, c.SetReadDeadline(time.Time{}))
}

// complete reports whether the first bytes of a connection are enough to tell what it is for.
func complete(first []byte) bool {
	const handshake = 22
	if first[0] == handshake {
		return len(first) >= tlsHeader && len(first) >= tlsHeader+min(int(binary.BigEndian.Uint16(first[3:])), maxRecord)
	}
	return len(first) >= len(mesh.LinkGreeting) || !bytes.HasPrefix([]byte(mesh.LinkGreeting), first)
}

// passOn connects a guest to a manager, until one of them closes.
func (d *door) passOn(guest *net.TCPConn) {
	for _, addr := range d.n.cfg.Managers() {
		if at, err := netip.ParseAddrPort(addr); err != nil || !spec.InMesh(at.Addr()) {
			continue // it may be this node's own outer address
		}
		manager, err := (&net.Dialer{Timeout: managerTime}).DialContext(d.ctx, "tcp", addr)
		if err != nil {
			continue
		}
		var wg sync.WaitGroup
		for _, ends := range [][2]net.Conn{{guest, manager}, {manager, guest}} {
			wg.Go(func() {
				_, _ = io.Copy(ends[0], ends[1]) // TLS tells its ends what went wrong
				_, _ = guest.Close(), manager.Close()
			})
		}
		wg.Wait()
		return
	}
}
