package mesh

import (
	"context"
	"encoding/binary"
	"errors"
	"math/rand/v2"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
)

const (
	port     = 2377
	sidePort = 40000
	vpnDelay = 8 * time.Millisecond
	natLife  = 30 * time.Second // of a flow without packets
)

// world is a simulated Internet with sites behind NATs. It runs in virtual time.
type world struct {
	*testing.T
	wg sync.WaitGroup

	mu    sync.Mutex // guards all of the world but the engines
	rand  *rand.Rand
	sites []*site
	hosts []*host
	next  byte // of public addresses
}

type site struct {
	public netip.Addr
	nat    bool
	random bool // a port for each flow
	// careless: a packet from outside takes the port, as with Linux's NAT on a router without an input filter.
	careless bool
	// shut: without a NAT, a firewall passes only answers. shutUDP leaves TCP open.
	shut, shutUDP bool
	// stale: the NAT keeps its flows when it gets another address, and these go on with the former one.
	stale bool
	noUDP bool
	noWG  bool // it drops what looks like WireGuard
	apart bool // its hosts don't reach each other
	mtu   int
	delay time.Duration
	loss  float64
	flows []*flow
}

type flow struct {
	inside, remote netip.AddrPort // inside is invalid if the flow ends at the router
	port           uint16
	dead           bool
	used           time.Time
}

type host struct {
	w      *world
	number int
	key    Key
	site   *site
	addr   netip.Addr
	vpn    netip.Addr // in a VPN whose packets take vpnDelay
	engine *Engine    // nil: off
	stop   func()

	packets int               // that it has sent
	got     map[int]time.Time // when the last data came, by sender
	count   map[int]int
	shakes  [][]byte
}

func simulate(t *testing.T, test func(*world)) {
	t.Helper()
	seed := seedtest.Get(t, 1)
	bubbletest.Run(t, func(t *testing.T) {
		w := &world{T: t, rand: rand.New(rand.NewPCG(seed, 0))}
		defer func() {
			for _, h := range w.hosts {
				h.off()
			}
			time.Sleep(10 * time.Second) // for the packets on their way
			w.wg.Wait()
		}()
		test(w)
	})
}

func (w *world) public() netip.Addr {
	w.next++
	return netip.AddrFrom4([4]byte{203, 0, w.next, 1})
}

// add adds hosts at one site. Behind every NAT they have the same addresses.
func (w *world) add(s site, count int) []*host {
	w.mu.Lock()
	defer w.mu.Unlock()
	s.public, s.delay = w.public(), max(s.delay, time.Millisecond)
	w.sites = append(w.sites, &s)
	for i := range count {
		h := &host{w: w, number: len(w.hosts) + 1, site: &s, addr: s.public, got: map[int]time.Time{}, count: map[int]int{}}
		if h.key[1] = byte(h.number); s.nat {
			h.addr = netip.AddrFrom4([4]byte{192, 168, 1, byte(2 + i)})
		}
		w.hosts = append(w.hosts, h)
	}
	return w.hosts[len(w.hosts)-count:]
}

func (w *world) server() *host     { return w.add(site{}, 1)[0] }
func (w *world) home(s site) *host { s.nat = true; return w.add(s, 1)[0] }

func (w *world) nodes() (out []Node) {
	for _, h := range w.hosts {
		n := Node{Number: h.number, Key: h.key.Public(), Relay: !h.site.nat && !h.site.shut}
		for _, p := range h.prefixes() {
			n.Endpoints = append(n.Endpoints, netip.AddrPortFrom(p.Addr(), port))
		}
		out = append(out, n)
	}
	return out
}

func (h *host) prefixes() []netip.Prefix {
	if h.vpn.IsValid() {
		return []netip.Prefix{netip.PrefixFrom(h.addr, 24), netip.PrefixFrom(h.vpn, 24)}
	}
	return []netip.Prefix{netip.PrefixFrom(h.addr, 24)}
}

// start starts all hosts, and lets them find their homes.
func (w *world) start() {
	nodes := w.nodes()
	for _, h := range w.hosts {
		h.on(nodes)
	}
	time.Sleep(3 * time.Second)
}

func (h *host) on(nodes []Node) {
	e := New(Self{Cluster: "c", Number: h.number, Key: h.key, Port: port}, MaxMTU, h)
	e.SetAddrs(h.prefixes(), 1500)
	e.SetTunnels([]netip.Addr{h.vpn})
	e.SetNodes(nodes)
	ctx, cancel := context.WithCancel(context.Background())
	h.w.change(func() { h.engine, h.stop = e, cancel })
	h.w.wg.Go(func() { e.Run(ctx) })
}

func (h *host) off() {
	h.w.change(func() {
		if h.engine != nil {
			h.stop()
		}
		h.engine = nil
	})
}

func (w *world) change(edit func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	edit()
}

func (w *world) readdress(s *site) {
	w.change(func() {
		for _, f := range s.flows {
			f.dead = true
		}
		if s.public = w.public(); !s.stale {
			s.flows = nil
		}
	})
}

// tracks reports whether the site's router keeps flows.
func (s *site) tracks() bool { return s.nat || s.shut || s.shutUDP }

// leave returns the source that a packet has outside of its site.
func (w *world) leave(s *site, from, to netip.AddrPort) netip.AddrPort {
	if !s.tracks() {
		return from
	}
	s.flows = slices.DeleteFunc(s.flows, func(f *flow) bool { return time.Since(f.used) > natLife })
	i := slices.IndexFunc(s.flows, func(f *flow) bool { return f.inside == from && f.remote == to })
	if i < 0 {
		f := &flow{inside: from, remote: to, port: from.Port()}
		if same := slices.IndexFunc(s.flows, func(f *flow) bool { return f.inside == from }); same >= 0 {
			f.port = s.flows[same].port
		}
		if s.random || slices.ContainsFunc(s.flows, func(o *flow) bool {
			return o.port == f.port && o.inside != from && (o.inside.IsValid() || o.remote == to)
		}) {
			f.port = uint16(10000 + w.rand.IntN(50000))
		}
		i, s.flows = len(s.flows), append(s.flows, f)
	}
	if s.flows[i].used = time.Now(); s.flows[i].dead {
		return netip.AddrPort{}
	}
	return netip.AddrPortFrom(s.public, s.flows[i].port)
}

// enter returns the address that a packet from outside is for.
func (s *site) enter(from, to netip.AddrPort) netip.AddrPort {
	if !s.tracks() {
		return to
	}
	for _, f := range s.flows {
		if f.port == to.Port() && f.remote == from && !f.dead && time.Since(f.used) <= natLife {
			f.used = time.Now()
			return f.inside
		}
	}
	if s.careless {
		s.flows = append(s.flows, &flow{remote: from, port: to.Port(), used: time.Now()})
	}
	return netip.AddrPort{}
}

func (w *world) passes(s *site, packet []byte) bool {
	return !s.noUDP && (!s.noWG || packet[0] == Magic) && (s.mtu == 0 || len(packet)+28 <= s.mtu) && w.rand.Float64() >= s.loss
}

func (w *world) at(s *site, to netip.AddrPort) *host {
	for _, h := range w.hosts {
		if h.site == s && h.addr == to.Addr() && (to.Port() == port || to.Port() == sidePort) {
			return h
		}
	}
	return nil
}

func (h *host) send(fromPort uint16, to netip.AddrPort, packet []byte, far bool) {
	w, s, from := h.w, h.site, netip.AddrPortFrom(h.addr, fromPort)
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.IndexFunc(w.hosts, func(o *host) bool { return o.vpn == to.Addr() }); i >= 0 && h.vpn.IsValid() {
		other := w.hosts[i]
		time.AfterFunc(vpnDelay, func() { other.receive(packet, Place{Addr: netip.AddrPortFrom(h.vpn, fromPort), Local: to.Addr()}) })
		return
	}
	if h.packets++; to.Addr().IsPrivate() {
		if !s.nat {
			w.Errorf("server %d sends to %s", h.number, to)
		}
		if other := w.at(s, to); other != nil && !s.apart {
			time.AfterFunc(100*time.Microsecond, func() { other.receive(packet, Place{Addr: from, Local: to.Addr()}) })
		}
		return
	}
	i := slices.IndexFunc(w.sites, func(o *site) bool { return o != s && o.public == to.Addr() })
	if h.engine == nil || !w.passes(s, packet) {
		return
	}
	if from = w.leave(s, from, to); i < 0 || !far || !from.IsValid() || !w.passes(w.sites[i], packet) {
		return
	}
	there := w.sites[i]
	time.AfterFunc(s.delay+there.delay, func() {
		var other *host
		w.change(func() { to = there.enter(from, to); other = w.at(there, to) })
		if other != nil {
			other.receive(packet, Place{Addr: from, Local: other.addr, Side: to.Port() == sidePort})
		}
	})
}

func (h *host) running() (e *Engine) {
	h.w.change(func() { e = h.engine })
	return e
}

func (h *host) receive(packet []byte, from Place) {
	e := h.running()
	if e == nil {
		return
	}
	inner, _ := e.Receive(h, packet, from)
	h.w.change(func() {
		switch {
		case inner == nil:
		case inner[0] != wgData:
			h.shakes = append(h.shakes, slices.Clone(inner))
		case int(binary.BigEndian.Uint16(inner[6:])) != len(inner) || inner[len(inner)-1] != 0xee:
			h.w.Errorf("node %d got a damaged packet", h.number)
		default:
			sender := int(binary.BigEndian.Uint16(inner[4:]))
			h.got[sender] = time.Now()
			h.count[sender]++
		}
	})
}

func (h *host) Send(to Place, head, body []byte) {
	if l, ok := to.Link.(*wire); ok {
		l.send(slices.Concat(head, body))
	} else if to.Side {
		h.send(sidePort, to.Addr, slices.Concat(head, body), true)
	} else {
		h.send(port, to.Addr, slices.Concat(head, body), true)
	}
}

func (h *host) Knock(to netip.AddrPort, packet []byte) { h.send(port, to, packet, false) }
func (h *host) Probe(to netip.AddrPort, packet []byte) { h.send(sidePort+1, to, packet, true) }
func (*host) Greet(int)                                {}
func (*host) Changed()                                 {}

func (h *host) Source(to netip.Addr) netip.Addr {
	if netip.PrefixFrom(h.vpn, 24).Contains(to) {
		return h.vpn
	}
	return h.addr
}

// wire is one end of a link. It falls silent when an end restarts or gets another address.
type wire struct {
	host   *host
	engine *Engine
	public netip.Addr
	other  *wire
	closed bool
}

func (h *host) Dial(ctx context.Context, to netip.AddrPort) (Link, error) {
	var l *wire
	h.w.change(func() {
		for _, o := range h.w.hosts {
			if !o.site.nat && !o.site.shut && o.addr == to.Addr() && o.engine != nil {
				l = &wire{host: h, engine: h.engine, public: h.site.public}
				l.other = &wire{host: o, engine: o.engine, public: o.site.public, other: l}
			}
		}
	})
	if l == nil {
		<-ctx.Done()
		return nil, errors.New("timed out")
	}
	time.Sleep(2 * (h.site.delay + l.other.host.site.delay))
	return l, nil
}

func (l *wire) whole() bool {
	return !l.closed && l.host.engine == l.engine && l.host.site.public == l.public
}

func (l *wire) send(packet []byte) {
	l.host.w.change(func() {
		if l.host.packets++; l.whole() && l.other.whole() {
			time.AfterFunc(l.host.site.delay+l.other.host.site.delay, func() { l.other.host.receive(packet, Place{Link: l.other}) })
		}
	})
}

func (l *wire) Close() { l.host.w.change(func() { l.closed = true }) }

// say sends one packet of data.
func (h *host) say(to *host, size int) {
	packet := make([]byte, size)
	packet[0], packet[size-1] = wgData, 0xee
	binary.BigEndian.PutUint16(packet[4:], uint16(h.number))
	binary.BigEndian.PutUint16(packet[6:], uint16(size))
	if e := h.running(); e != nil {
		e.Send(h, to.number, packet)
	}
}

// talk has two hosts send full packets to each other. It returns the longest time in which one of them got none.
func (w *world) talk(a, b *host, d time.Duration) (gap time.Duration) {
	began, pause := time.Now(), max(20*time.Millisecond, d/1000)
	for time.Since(began) < d {
		a.say(b, MaxMTU+sealing)
		b.say(a, MaxMTU+sealing)
		time.Sleep(pause)
		w.change(func() {
			for _, last := range []time.Time{a.got[b.number], b.got[a.number]} {
				gap = max(gap, min(time.Since(last), time.Since(began)))
			}
		})
	}
	return gap
}

func (h *host) way(to *host) Way {
	for _, w := range h.running().Status().Ways {
		if w.Number == to.number {
			return w
		}
	}
	return Way{Kind: None}
}

func (w *world) wantWay(a, b *host, kind Kind, why Reason) {
	w.Helper()
	if way := a.way(b); way.Kind != kind || way.Why != why {
		w.Errorf("from %d to %d: %+v, want kind %d and reason %d", a.number, b.number, way, kind, why)
	}
}

func (w *world) wantGap(when string, gap, most time.Duration) {
	w.Helper()
	if w.Logf("%s: no packets for %s", when, gap); gap > most {
		w.Errorf("%s: no packets for %s, want at most %s", when, gap, most)
	}
}
