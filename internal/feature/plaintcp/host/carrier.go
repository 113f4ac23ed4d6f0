package host

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/spec"
)

// aheadBy is how far ahead a keepalive can be: a quarter of its window.
const aheadBy = 1 << 28

// carries is the use of an outer connection that takes its inner one's packets. bpf/conn.h has the same.
const carries = 0

// spareAfter is the time after which an idle inner connection no longer counts as its outer one's.
const spareAfter = time.Second

// carrier implements plaintcp.Carrier.
type carrier struct {
	hub           *hub
	number        uint32
	local, remote netip.AddrPort
	outer         plainKey
	pair          uint64            // its key in the map of spares
	start         plaintcp.Position // of the socket
	changed       chan struct{}     // size 1
	released      uint32            // the count of the last reset that Release has sent
}

// Carry implements plaintcp.Kernel.
func (k *Kernel) Carry(ctx context.Context, conn net.Conn, t plaintcp.Terms) (plaintcp.Carrier, error) {
	h := k.hub.Load()
	if h == nil {
		return nil, plaintcp.ErrNotReady
	}
	if err := silence(ctx, conn); err != nil {
		return nil, fmt.Errorf("wait for the other node's acknowledgement: %w", err)
	}
	outer, err := k.Position(conn)
	if err != nil {
		return nil, err
	}
	c := &carrier{hub: h, start: outer, changed: make(chan struct{}, 1)}
	c.local, c.remote = ends(conn)
	card, err := h.cardTo(c.local.Addr(), c.remote.Addr())
	if err != nil {
		return nil, err
	}
	var now unix.Timespec
	err = unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &now)
	if err != nil {
		return nil, fmt.Errorf("read the clock: %w", err)
	}
	v := plainConn{
		Inner: keyOf(t.Dst, t.Src, 0, 0).Flow, Outer: keyOf(c.local, c.remote, 0, 0).Flow, Card: uint32(card),
		Shift: outer.Seq - t.Seq, PeerShift: outer.Ack - t.Ack, Size: uint32(t.Size), Secret: t.Secret,
		Sent: t.Seq, Acked: t.Ack, Got: t.Ack, PeerAcked: t.Seq, Carried: t.Seq, Arrived: t.Seq,
		Node: uint32(t.Node), Reuses: flag(t.Reuse), Leads: flag(t.Self < t.Node),
		UsedAt: uint64(now.Nano()), // else it is spare until its inner connection's next packet
	}
	macs := slices.Concat(spec.VTEPMAC(t.Self), spec.VTEPMAC(t.Node))
	for i := range v.Macs {
		v.Macs[i] = binary.NativeEndian.Uint32(macs[4*i:])
	}
	if err := h.add(c, t, v); err != nil {
		return nil, err
	}
	return c, nil
}

func flag(set bool) uint32 {
	if set {
		return 1
	}
	return 0
}

// cardTo returns the index of the card that sends to a node.
func (h *hub) cardTo(local, remote netip.Addr) (int, error) {
	var routes []netlink.Route
	err := nl.Do(h.host, func() (err error) {
		routes, err = netlink.RouteGetWithOptions(remote.AsSlice(), &netlink.RouteGetOptions{SrcAddr: local.AsSlice()})
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("find the route to %s: %w", remote, err)
	}
	if len(routes) == 0 || !slices.ContainsFunc(h.cards, func(c card) bool { return c.index == routes[0].LinkIndex }) {
		return 0, fmt.Errorf("the route to %s leaves by another device than VXLAN", remote)
	}
	return routes[0].LinkIndex, nil
}

// add gives the programs a connection. It takes the inner one from any earlier carrier.
func (h *hub) add(c *carrier, t plaintcp.Terms, v plainConn) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	l, linked := h.links[t.Network]
	if h.closed || !linked {
		return plaintcp.ErrNotReady
	} else if h.conns == plaintcp.MaxConns {
		return plaintcp.ErrFull
	}
	// Numbers are given in turn, because a program may still be using one that was just freed.
	for h.last = (h.last + 1) % plaintcp.MaxConns; h.carriers[h.last] != nil; {
		h.last = (h.last + 1) % plaintcp.MaxConns
	}
	v.Tail = h.takeTail(c)
	c.number, v.Link = uint32(h.last), uint32(l.index)
	inner := v.innerKey()
	c.outer, c.pair = keyOf(c.remote, c.local, 0, 0), uint64(v.Link)<<32|uint64(v.Node)
	numbers := h.objects.PlainNumbers
	err := errors.Join(h.objects.PlainConns.Put(c.number, &v), h.objects.PlainStopped.Put(c.number, flag(false)))
	if err == nil {
		err = errors.Join(numbers.Put(&c.outer, c.number), numbers.Put(&inner, c.number))
	}
	if err == nil {
		err = h.table.set(c.remote, c.local, true)
	}
	if err != nil {
		c.forget(inner, c.outer)
		return fmt.Errorf("give the programs an outer connection: %w", err)
	}
	if t.Reuse && t.Offers {
		h.setSpares(c.pair, append(h.spares[c.pair], uint16(c.number)))
	}
	h.carriers[c.number] = c
	h.conns++
	return nil
}

// forget deletes those of the keys that lead to this carrier. The hub's lock is held.
func (c *carrier) forget(keys ...plainKey) {
	for _, key := range keys {
		if c.has(key) {
			_ = c.hub.objects.PlainNumbers.Delete(&key) // it fails only if the key is gone
		}
	}
}

// has reports whether a key leads to this carrier. The hub's lock is held.
func (c *carrier) has(key plainKey) bool {
	var number uint32
	return !c.hub.closed && c.hub.objects.PlainNumbers.Lookup(&key, &number) == nil && number == c.number
}

// read returns what the programs have. The hub's lock is held.
func (c *carrier) read() (v plainConn, err error) {
	if c.hub.closed {
		return v, net.ErrClosed
	}
	return v, c.hub.objects.PlainConns.Lookup(c.number, &v)
}

// readWhole is read for numbers that must be of one inner connection. The programs may change that during a reading.
func (c *carrier) readWhole() (plainConn, error) {
	const tries = 100 // a change takes a microsecond
	v, err := c.read()
	for try := 0; err == nil && try < tries; try++ {
		var next plainConn
		next, err = c.read()
		if err == nil && next.Turn == v.Turn && v.Turn%2 == 0 {
			return v, nil
		}
		v = next
	}
	return v, cmp.Or(err, errChanging)
}

var errChanging = errors.New("the programs are changing the inner connection")

func (c *carrier) Changed() <-chan struct{} { return c.changed }

func (c *carrier) Status() plaintcp.Status {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	var now unix.Timespec
	v, err := c.read()
	if err != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC_COARSE, &now) != nil {
		return plaintcp.Status{End: plaintcp.Lost}
	}
	src, dst := v.innerKey().ends()
	return plaintcp.Status{
		Src: src, Dst: dst, Spare: v.Reuses != 0 && (v.Done != 0 || v.Use != carries || time.Duration(now.Nano()-int64(v.UsedAt)) > spareAfter),
		Heard: plaintcp.Stage(v.Stage), Silence: time.Duration(now.Nano() - int64(v.HeardAt)), End: plaintcp.End(v.End), Done: v.Done != 0,
		Strayed: v.Strayed, Sent: v.BytesOut, Received: v.BytesIn, Resent: v.Resent, Underway: v.underway(now),
	}
}

func (c *carrier) Keepalive(s plaintcp.Stage, ahead bool) error {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	return c.send(func(k *keepalive) {
		if k.stage = s; ahead {
			k.seq += aheadBy
		}
	})
}

// send sends a keepalive that change has completed. The hub's lock is held.
func (c *carrier) send(change func(*keepalive)) error {
	v, err := c.readWhole()
	if errors.Is(err, errChanging) { // that is as if the keepalive were lost
		return nil
	} else if err != nil {
		return err
	}
	k := keepalive{src: c.local, dst: c.remote, card: v.Card, turn: v.Turn, secret: v.Secret, seq: v.Sent + v.Shift, ack: v.Acked + v.PeerShift}
	if int32(v.Acked-v.Got) > 0 { // firewalls haven't seen that data
		k.ack = v.Got + v.PeerShift
	}
	if plaintcp.Stage(v.Stage) == plaintcp.Unheard { // they still hold it to the window of the other side's socket
		k.seq, k.ack = c.start.Seq, c.start.Ack
	}
	change(&k)
	if err := c.hub.send(toHost, k.frame()); err != nil {
		return fmt.Errorf("send a keepalive: %w", err)
	}
	return nil
}

func (c *carrier) Stop() {
	c.hub.mu.Lock()
	defer c.hub.mu.Unlock()
	if h := c.hub; !h.closed {
		_ = h.objects.PlainStopped.Put(c.number, flag(true)) // an element of an array can always be set
		if i := slices.Index(h.spares[c.pair], uint16(c.number)); i >= 0 {
			h.setSpares(c.pair, slices.Delete(h.spares[c.pair], i, i+1))
		}
	}
}

func (c *carrier) Close() error {
	c.Stop()
	h := c.hub
	h.mu.Lock()
	defer h.mu.Unlock()
	h.carriers[c.number] = nil
	if h.conns--; h.closed {
		return nil
	}
	err := c.send(func(k *keepalive) { k.reset = true })
	v, rerr := c.read()
	c.forget(v.innerKey(), c.outer)
	return errors.Join(err, rerr, c.release(), h.table.set(c.remote, c.local, false))
}
