package pairs

import (
	"context"
	"crypto/hkdf"
	"crypto/rand"
	"crypto/sha256"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const testMTU = 1440

// world is some nodes with made-up kernels. One lock guards all of it.
type world struct {
	t *testing.T

	mu         sync.Mutex
	nodes      []*node // by number, from 1
	generation uint64
	longest    int                // of the packets that pass by ESP; 0: none does
	oneWay     int                // the number of a node whose ESP is dropped
	installed  map[esp.Key][2]int // how often each key was given for receiving, and for sending
	dials      int
}

type node struct {
	*world
	number  int
	removed bool
	forced  bool
	lacks   error

	part     *Part
	stop     func()
	accepted chan net.Conn

	have    esp.Have
	keys    map[esp.State]esp.Key
	leased  time.Time
	changed func()
	probes  chan packet
}

type packet struct {
	from    netip.Addr
	payload []byte
}

func newWorld(t *testing.T, size int) *world {
	w := &world{t: t, generation: 1, longest: testMTU, installed: map[esp.Key][2]int{}, nodes: make([]*node, size+1)}
	for i := 1; i <= size; i++ {
		w.nodes[i] = &node{world: w, number: i, accepted: make(chan net.Conn)}
		w.nodes[i].boot()
	}
	t.Cleanup(func() {
		for _, n := range w.nodes[1:] {
			n.kill()
		}
		for key, times := range w.installed {
			if times[0] > 1 || times[1] > 1 {
				t.Errorf("key %x was installed %v times for receiving and sending", key, times)
			}
		}
	})
	return w
}

func (w *world) with(change func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	change()
}

func (w *world) startAll() {
	for _, n := range w.nodes[1:] {
		n.start()
	}
}

func (n *node) id() string       { return fmt.Sprint("node", n.number) }
func (n *node) addr() netip.Addr { return netip.AddrFrom4([4]byte{192, 0, 2, byte(n.number)}) }

func (n *node) boot() {
	n.have, n.keys = esp.Have{States: map[esp.State]uint64{}, Policies: map[esp.Selector]esp.Policy{}}, map[esp.State]esp.Key{}
}

func (n *node) start() {
	part := New(Config{
		Kernel: n, WireGuard: n.forced, View: n.view, Overlay: n.overlay, Large: func() bool { return false },
		Dial: n.dial, Accepted: n.accepted, Changed: func() {}, Log: slog.New(slog.DiscardHandler),
		Identify: func(c net.Conn) (string, Secrets) { s, _ := c.(secrets); return s.from, s },
	})
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() { part.Run(ctx) })
	n.part, n.stop = part, func() { cancel(); wg.Wait() }
}

func (n *node) kill() {
	if n.stop != nil {
		n.stop()
	}
}

func (n *node) view() *spec.View {
	n.mu.Lock()
	defer n.mu.Unlock()
	v := &spec.View{Self: n.id(), Complete: true, Underlay: spec.Underlay{Addr: n.addr(), VXLANPort: 4789},
		Encryption: spec.Encryption{Keep: 1, Use: 1, Newest: n.generation}, Networks: []spec.Network{{ID: "app", Encrypted: true}}}
	for _, o := range n.nodes[1:] {
		if !o.removed {
			v.Peers = append(v.Peers, spec.Peer{ID: o.id(), Name: o.id(), Number: o.number, Addr: o.addr(), Answers: true,
				Liveness: spec.PeerAlive, MTU: 1500, Keys: spec.PeerKeys{1: {Generation: 1, Public: [32]byte{byte(o.number)}}}})
		}
	}
	slices.SortFunc(v.Peers, func(a, b spec.Peer) int { return strings.Compare(a.ID, b.ID) })
	return v
}

func (n *node) overlay() *overlay.State {
	s := overlay.Desired(&spec.View{})
	s.Add(overlay.WireGuard{Dev: overlay.WireGuardDev(1), Generation: 1, Addr: spec.EncryptedAddr(n.number, 1), MTU: testMTU})
	for _, o := range n.nodes[1:] {
		if o != n {
			s.Add(overlay.WGPeer{Dev: overlay.WireGuardDev(1), Public: [32]byte{byte(o.number)}, Addr: spec.EncryptedAddr(o.number, 1).Addr(), Alive: true})
		}
	}
	return &s
}

// secrets stands for a connection of TLS.
type secrets struct {
	net.Conn
	from, session string
}

func (s secrets) Secret(label string, length int) ([]byte, error) {
	return hkdf.Expand(sha256.New, []byte(s.session), label, length)
}

func (n *node) dial(_ context.Context, id, _ string) (Secrets, error) {
	n.with(func() { n.dials++ })
	to := n.nodes[slices.IndexFunc(n.nodes, func(o *node) bool { return o != nil && o.id() == id })]
	here, there := net.Pipe()
	session := rand.Text()
	time.Sleep(time.Millisecond)
	select {
	case to.accepted <- secrets{there, n.id(), session}:
		return secrets{here, id, session}, nil
	case <-time.After(time.Millisecond):
		return nil, errors.New("connection refused")
	}
}

func (n *node) Probe(netip.Addr) error { return n.lacks }

func (n *node) Used() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.have.Index != 0
}

func (n *node) Install(s esp.State, key esp.Key, out bool) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	times := n.installed[key]
	times[map[bool]int{true: 1}[out]]++
	n.installed[key], n.keys[s], n.have.States[s] = times, key, 0
	return nil
}

// expire ends the lease when it is over. The lock is held.
func (n *node) expire() {
	if time.Since(n.leased) > esp.Lease {
		n.have.Addrs, n.have.Routes = nil, nil
	}
}

func (n *node) Read() (esp.Have, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.expire()
	h := n.have
	h.States, h.Policies, h.Routes = maps.Clone(h.States), maps.Clone(h.Policies), slices.Clone(h.Routes)
	return h, nil
}

func (n *node) Apply(op esp.Op) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch t := op.Target.(type) {
	case esp.Device:
		n.have.Device, n.have.Index = t, min(t.MTU, 1)
	case esp.Leased:
		n.have.Addrs, n.leased = []netip.Addr{t.Addr}, time.Now()
		if op.Remove {
			n.have.Addrs, n.have.Routes = nil, nil
		}
	case esp.State:
		delete(n.have.States, t)
		delete(n.keys, t)
	case esp.Policy:
		n.have.Policies[t.Selector] = t
		if op.Remove {
			delete(n.have.Policies, t.Selector)
		}
	case esp.Route:
		n.have.Routes = slices.DeleteFunc(n.have.Routes, func(r esp.Route) bool { return r == t })
		if !op.Remove {
			n.have.Routes = append(n.have.Routes, t)
		}
	}
	return nil
}

func (n *node) Watch(ctx context.Context, changed func()) error {
	n.with(func() { n.changed = changed })
	<-ctx.Done()
	return nil
}

// passes reports whether a packet of some length for an address comes to a node by ESP. The lock is held.
func (n *node) passes(to *node, dst netip.Addr, length int) bool {
	policy := n.have.Policies[esp.Selector{Out: true, From: spec.EncryptedPrefix, To: netip.PrefixFrom(dst, 32)}]
	sent := esp.State{Node: to.number, Src: n.addr(), Dst: to.addr(), SPI: policy.SPI}
	key, keyed := n.keys[sent]
	sent.Node = n.number
	_, accepts := to.have.Policies[esp.Selector{From: netip.PrefixFrom(spec.EncryptedAddr(n.number, 1).Addr(), 32), To: spec.EncryptedPrefix}]
	carried := length <= n.longest && n.oneWay != n.number
	decrypts := keyed && to.keys[sent] == key
	return carried && decrypts && accepts
}

// way returns how a task's packet gets to another node: esp, wireguard or lost.
func (n *node) way(to *node) string {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.expire()
	switch {
	case !n.have.Routed(to.number):
		return "wireguard"
	case n.passes(to, spec.EncryptedAddr(to.number, 1).Addr(), testMTU):
		return "esp"
	}
	return "lost"
}

type conn struct {
	*node
	closed chan struct{}
	probes chan packet
}

func (n *node) Listen(int, netip.AddrPort) (esp.Conn, error) {
	c := conn{n, make(chan struct{}), make(chan packet, 256)}
	n.with(func() { n.probes = c.probes })
	return c, nil
}

func (c conn) Send(from, dst netip.Addr, payload []byte) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	to := c.nodes[slices.IndexFunc(c.nodes, func(o *node) bool { return o != nil && reserved.ESPAddr(o.number) == dst })]
	if probes := to.probes; c.passes(to, dst, esp.ProbeHeaders+len(payload)) {
		time.AfterFunc(time.Millisecond, func() {
			select {
			case probes <- packet{from, payload}:
			default:
			}
		})
	}
	return nil
}

func (c conn) Receive() (netip.Addr, []byte, error) {
	select {
	case p := <-c.probes:
		return p.from, p.payload, nil
	case <-c.closed:
		return netip.Addr{}, nil, net.ErrClosed
	}
}

func (c conn) Close() error {
	close(c.closed)
	return nil
}

// run lets some time pass, and returns for how much of it some packet between two nodes would have been lost.
func (w *world) run(d time.Duration) (lost time.Duration) {
	const step = 10 * time.Millisecond
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(step) {
		if w.ways()["lost"] > 0 {
			lost += step
		}
	}
	return lost
}

func (w *world) ways() map[string]int {
	ways := map[string]int{}
	for _, from := range w.nodes[1:] {
		for _, to := range w.nodes[1:] {
			if from != to && !from.removed && !to.removed {
				ways[from.way(to)]++
			}
		}
	}
	return ways
}

// becomes checks that all pairs use a cipher after some time, and that packets were lost for no longer than allowed.
func (w *world) becomes(cipher string, after, allowed time.Duration) {
	w.t.Helper()
	if lost := w.run(after); lost > allowed {
		w.t.Errorf("packets were lost for %s, want at most %s", lost, allowed)
	}
	if ways := w.ways(); len(ways) != 1 || ways[cipher] == 0 {
		w.t.Fatalf("after %s the ways are %v, want only %s", after, ways, cipher)
	}
}
