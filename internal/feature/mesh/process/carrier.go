package process

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/feature/mesh/udp"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

const (
	// repairEvery is the time between two looks at the kernel.
	repairEvery = time.Second
	discardPort = 9
)

// tunnel is WireGuard of one kind.
type tunnel interface {
	// run passes packets between WireGuard and the carrier, until the device is gone.
	run(ctx context.Context) error
	setNodes([]mesh.Node) error
	// fromLink gives WireGuard a packet that has come by TCP.
	fromLink(b *batch, packet []byte, number int)
	// changed is called when the engine has other shortcuts. It doesn't wait.
	changed()
	// port returns the UDP port of the kernel's WireGuard, or 0.
	port() uint16
}

// carrier connects the engine to the sockets and to WireGuard. It implements mesh.Machine.
type carrier struct {
	self    mesh.Self
	public  mesh.Key
	engine  *mesh.Engine
	sockets [2]*udp.Socket        // IPv4, and IPv6 or nil
	sides   [2]func() *udp.Socket // the same for the second port; each opens its socket at its first call
	links   *links
	tunnel  tunnel

	mu    sync.Mutex
	host  *host
	nodes []mesh.Node
	set   mesh.Settings
	addrs []netip.Addr
	fault error // of the kernel's objects
	stale error // why WireGuard lacks nodes

	diversions []mesh.Diversion // mu guards it too
}

// start sets up the mesh. fail is called if it can't go on.
func start(ctx context.Context, self mesh.Self, set mesh.Settings, s Settings, fail func(error)) (*carrier, error) {
	c := &carrier{self: self, set: set, public: self.Key.Public(), host: &host{instance: s.Instance, self: self}}
	c.links = newLinks(c)
	inKernel, mtu, err := c.host.prepare(s.WireGuard)
	if err != nil {
		return nil, err
	}
	c.engine = mesh.New(self, mtu, c)
	c.engine.SetForwarded(set.Forwarded)
	if c.sockets[0], err = udp.Listen(self.Port, false, !inKernel); errors.Is(err, unix.EADDRINUSE) {
		return nil, fmt.Errorf("UDP port %d is in use by another program: stop it, or start the agent with another --control-port", self.Port)
	} else if err != nil {
		return nil, err
	}
	c.sockets[1], _ = udp.Listen(self.Port, true, !inKernel) // a machine may have no IPv6
	c.sides = [2]func() *udp.Socket{c.side(false), c.side(true)}
	if inKernel {
		c.tunnel, err = openKernel(c)
	} else {
		c.tunnel, err = openUserspace(c, mtu)
	}
	if err != nil {
		return nil, err
	}
	if err := c.repair(); err != nil {
		return nil, err
	}
	go c.engine.Run(ctx)
	go func() { fail(c.tunnel.run(ctx)) }()
	go func() {
		for sleep.Beat(ctx, repairEvery) {
			if err := c.repair(); errors.Is(err, errDeviceGone) {
				fail(err)
			}
		}
	}()
	return c, nil
}

// repair reads the machine's addresses, and restores the mesh's objects in the kernel.
func (c *carrier) repair() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if m, err := c.host.machine(); err == nil { // else the last ones stay
		c.addrs = m.stable
		c.engine.SetTunnels(m.inVPNs)
		c.engine.SetAddrs(m.all, m.uplink)
		c.diversions = m.diversions(c.engine.Strayed())
		c.engine.SetDiversions(c.diversions)
	}
	if c.stale != nil {
		c.stale = c.tunnel.setNodes(c.nodes)
	}
	var former []netip.Addr
	for _, n := range c.nodes {
		former = append(former, n.Former...)
	}
	c.fault = c.host.keep(c.engine.MTU(), tableOf{c.self, c.set, c.tunnel.port()}, former)
	return c.fault
}

func (c *carrier) setNodes(nodes []mesh.Node) {
	nodes = slices.DeleteFunc(nodes, func(n mesh.Node) bool { return n.Number == c.self.Number })
	c.mu.Lock()
	c.engine.SetNodes(nodes)
	moving := slices.ContainsFunc(slices.Concat(c.nodes, nodes), func(n mesh.Node) bool { return len(n.Former) > 0 })
	c.nodes, c.stale = nodes, c.tunnel.setNodes(nodes)
	c.mu.Unlock()
	if moving {
		_ = c.repair() // the report has its error
	}
}

func (c *carrier) setSettings(s mesh.Settings) {
	c.engine.SetForwarded(s.Forwarded)
	c.mu.Lock()
	c.set = s
	c.mu.Unlock()
	_ = c.repair() // the report has its error
}

func (c *carrier) report() mesh.Report {
	c.mu.Lock()
	defer c.mu.Unlock()
	r := mesh.Report{Status: c.engine.Status(), Kernel: c.tunnel.port() != 0, MTU: c.engine.MTU(), Addrs: c.addrs, Diversions: c.diversions}
	r.Overloaded = slices.ContainsFunc(c.sockets[:], func(s *udp.Socket) bool { return s != nil && s.Overloaded() })
	r.Ways = r.Ways[:min(len(r.Ways), chunk)]
	if err := errors.Join(c.fault, c.stale); err != nil {
		r.Fault = err.Error()
	}
	return r
}

// allowed returns the addresses that a node may send from, and that lead to it.
func allowed(n mesh.Node) []netip.Prefix {
	all := []netip.Prefix{reserved.FoldedOf(n.Number)}
	for _, a := range append([]netip.Addr{spec.MeshAddr(n.Number), reserved.MeshTasksOf(n.Number)}, n.Former...) {
		all = append(all, netip.PrefixFrom(a, a.BitLen()))
	}
	return all
}

// socketFor returns nil if no socket can send to an address.
func (c *carrier) socketFor(to netip.AddrPort) *udp.Socket {
	switch {
	case !to.IsValid():
		return nil
	case to.Addr().Is6():
		return c.sockets[1]
	}
	return c.sockets[0]
}

func (c *carrier) sendUDP(to udp.Flow, packets []byte, size int) {
	if s := c.socketFor(to.Remote); s != nil {
		s.Send(to, packets, size)
	}
}

// Send implements mesh.Sender.
func (c *carrier) Send(to mesh.Place, head, body []byte) {
	if l, ok := to.Link.(*link); ok {
		l.send(head, body)
		return
	}
	flow, packet := udp.Flow{Remote: to.Addr, Local: to.Local}, slices.Concat(head, body)
	if to.Side {
		c.sendFromSide(flow, packet)
	} else {
		c.sendUDP(flow, packet, len(packet))
	}
}

// Knock implements mesh.Machine.
func (c *carrier) Knock(to netip.AddrPort, packet []byte) {
	if s := c.socketFor(to); s != nil {
		s.Knock(to, packet)
	}
}

// Dial implements mesh.Machine.
func (c *carrier) Dial(ctx context.Context, to netip.AddrPort) (mesh.Link, error) {
	return c.links.dial(ctx, to)
}

// Greet implements mesh.Machine.
func (c *carrier) Greet(number int) {
	c.sendUDP(udp.Flow{Remote: netip.AddrPortFrom(spec.MeshAddr(number), discardPort)}, []byte{0}, 1)
}

// Changed implements mesh.Machine.
func (c *carrier) Changed() { c.tunnel.changed() }

// batch joins consecutive packets of one flow and size, to send them in one call. It implements mesh.Sender.
type batch struct {
	c           *carrier
	to          udp.Flow
	packets     []byte
	size, count int
}

func (c *carrier) newBatch() *batch { return &batch{c: c} }

func (b *batch) Send(to mesh.Place, head, body []byte) {
	if to.Link != nil || to.Side {
		b.c.Send(to, head, body)
		return
	}
	flow, size := udp.Flow{Remote: to.Addr, Local: to.Local}, len(head)+len(body)
	// A receiver with the kernel's WireGuard may get the batch in one piece, and sorts it by its first byte.
	if b.count > 0 && (flow != b.to || size > b.size || len(b.packets) != b.count*b.size || b.count == udp.MaxSegments ||
		len(b.packets)+size > udp.MaxBatch || (b.packets[0] == mesh.Magic) != (len(head) > 0)) {
		b.flush()
	}
	if b.count == 0 {
		b.to, b.size = flow, size
	}
	b.packets = append(append(b.packets, head...), body...)
	b.count++
}

func (b *batch) flush() {
	if b.count > 0 {
		b.c.sendUDP(b.to, b.packets, b.size)
		b.packets, b.count = b.packets[:0], 0
	}
}
