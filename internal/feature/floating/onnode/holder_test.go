package onnode

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/internal/testkit/leaktest"
	"github.com/shoalnet/shoal/spec"
)

func TestMain(m *testing.M) { leaktest.Main(m) }

// node is a machine with one device, on whose link and network nobody else speaks.
type node struct {
	*Keeper
	stop func()
	view spec.View

	mu       sync.Mutex
	assigned *assignment.Assignment
	placed   map[announce.Placement]time.Duration
	refuses  error
	reads    int
	longest  int    // note
	device   string // the addresses' interface
	router   netip.Addr
}

func (n *node) Observe() (announce.State, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.reads++
	return announce.State{Placed: maps.Clone(n.placed), Devices: []announce.Device{{
		Name: "eth0", Up: true, MAC: net.HardwareAddr{2, 0, 0, 0, 0, 1},
		Addrs: []netip.Prefix{netip.MustParsePrefix("10.0.0.1/16")},
	}, {
		Index: 1, Name: "eth1", Up: true, MAC: net.HardwareAddr{2, 0, 0, 0, 1, 1},
	}}}, nil
}

func (n *node) Apply(op announce.Op) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if op.Action != announce.Put {
		delete(n.placed, op.Placement)
	} else if n.refuses == nil {
		n.placed[op.Placement] = op.Lifetime
	}
	return n.refuses
}

func (n *node) SealNote(text []byte) []byte {
	n.with(func() { n.longest = max(n.longest, len(text)) })
	return text
}

func (n *node) Open(announce.Device, func(announce.Frame)) (announce.Link, error) { return n, nil }
func (*node) Watch(ctx context.Context, _ func()) error                           { <-ctx.Done(); return nil }
func (*node) Send(announce.Frame) error                                           { return nil }
func (*node) Close()                                                              {}
func (*node) OpenNote(note []byte) ([]byte, bool)                                 { return note, true }
func (*node) SendNote(netip.AddrPort, []byte)                                     {}
func (*node) OnNote(func([]byte))                                                 {}
func (n *node) View() *spec.View                                                  { return &n.view }
func (*node) Applied(context.Context) error                                       { return nil }
func (*node) Wake()                                                               {}

func (n *node) Router(announce.Device, bool) (router netip.Addr) {
	n.with(func() { router = n.router })
	return router
}

func (n *node) with(fn func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	fn()
}

func (n *node) assign(addresses int) {
	a := &assignment.Assignment{Assignment: dataplane.Assignment{Index: 1, Nodes: []spec.Node{{ID: "other"}, {ID: "self"}}}}
	for i := range addresses {
		a.Addresses = append(a.Addresses, spec.Address{
			ID: fmt.Sprintf("id%010d", i), Name: fmt.Sprint("a", i), Announce: spec.AnnounceARP, Interface: n.device,
			Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 0, 1, byte(i)})},
		})
	}
	n.with(func() { n.assigned = a })
	if n.Keeper != nil {
		n.Follow(&spec.View{Addresses: a.Addresses})
	}
}

func (n *node) start(t *testing.T, file string) {
	n.Keeper = New(Config{
		Machine: Machine{Kernel: n, File: file}, Node: "self", Notes: n, Plane: n, Changed: func() {},
		Log:        slog.New(slog.DiscardHandler),
		Assignment: func() (a *assignment.Assignment) { n.with(func() { a = n.assigned }); return a },
	})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	wg.Go(func() { n.Run(ctx) })
	n.stop = func() { cancel(); wg.Wait() }
	t.Cleanup(n.stop)
}

func newNode(t *testing.T, addresses int, file string) *node {
	n := &node{view: spec.View{Complete: true}, placed: map[announce.Placement]time.Duration{}}
	n.assign(addresses)
	n.start(t, file)
	return n
}

// expect waits in virtual time, and checks how many addresses the kernel has.
func (n *node) expect(t *testing.T, after time.Duration, want int) {
	t.Helper()
	time.Sleep(after)
	synctest.Wait()
	n.with(func() {
		if len(n.placed) != want {
			t.Fatalf("the kernel has %d addresses, want %d: %+v", len(n.placed), want, n.snapshot.Load().states)
		}
	})
}

func TestLifeOfAddresses(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		file := filepath.Join(t.TempDir(), "holders.json")
		n := newNode(t, 0, file)
		if n.expect(t, time.Minute, 0); n.reads != 1 {
			t.Errorf("without addresses, the kernel was read %d times", n.reads)
		}
		n.assign(spec.MaxAddresses)
		n.expect(t, 2*time.Second, spec.MaxAddresses)
		if n.stop(); n.longest > 1100 {
			t.Errorf("a message has %d bytes", n.longest)
		}
		n.start(t, file)
		var v spec.View
		if n.Follow(&v); len(v.Holders) != spec.MaxAddresses {
			t.Errorf("a new agent knows %d holders", len(v.Holders))
		}
		n.assign(1)
		n.expect(t, election.Tick, 1)
		n.with(func() { clear(n.placed) })
		n.expect(t, 2*observeEvery, 1)

		resume := n.Yield(t.Context())
		n.expect(t, 0, 0)
		n.expect(t, time.Minute, 0)
		resume()
		n.expect(t, 2*time.Second, 1)
		n.stop()
		n.assign(0)
		if err := os.WriteFile(file, []byte(`{"addresses":[`), 0o600); err != nil {
			t.Fatal(err)
		}
		n.start(t, file)
		n.expect(t, 0, 0)
	})
}

func TestKernelRefuses(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t, 1, "")
		n.with(func() { n.refuses = errors.New("permission denied") })
		n.expect(t, 2*time.Second, 0)
		s := n.snapshot.Load().states[0]
		if f, _ := s.finding(); s.held || !strings.Contains(f.Message, "no node holds it, and this one can't: permission") {
			t.Errorf("doctor says %+v of %+v", f, s)
		}
		n.with(func() { n.refuses = nil })
		n.expect(t, faultTime+2*time.Second, 1)
	})
}

func TestOnlyNewMessagesOfNodesCount(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		n := newNode(t, 1, "")
		n.expect(t, 2*time.Second, 1)
		say := func(node string, stamp int64, s election.Status) {
			raw, _ := json.Marshal(s)
			text, _ := json.Marshal(message{
				Node: node, Stamp: stamp, Addresses: map[string]json.RawMessage{"id0000000000": raw, "unknown": raw},
			})
			for i := range text {
				n.read(text[:i+1], nil)
			}
		}
		claim := election.Status{Stage: election.Holding, Term: 100}
		say("other", 10, election.Status{})
		say("other", 9, claim)
		say("other", 10, claim)
		say("stranger", 11, claim)
		say("self", 11, claim)
		n.expect(t, election.Tick, 1)
		say("other", 11, claim)
		n.expect(t, election.Tick, 0)
	})
}

func TestCommandIsRetried(t *testing.T) {
	count := filepath.Join(t.TempDir(), "count")
	run := func(ctx context.Context, script string) error {
		return retry(ctx, time.Minute, []string{"sh", "-c", script, count}, os.Environ(), nil)
	}
	if err := run(t.Context(), `echo >> $0; [ $(wc -l < $0) = 3 ]`); err != nil {
		t.Errorf("a command that succeeds at its third try: %v", err)
	}
	err := run(t.Context(), `seq 100000; printf 'no\n\033quota' >&2; exit 3`)
	if err == nil || !strings.HasSuffix(err.Error(), `100000 no \x1bquota"`) || len(err.Error()) > 2*maxOutput {
		t.Errorf("a command that fails: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
	defer cancel()
	if err := run(ctx, `sleep 1000 & wait`); err == nil || !strings.Contains(err.Error(), "timed out") {
		t.Errorf("a command that hangs: %v", err)
	}
}

func TestServes(t *testing.T) {
	port := func(id, mode, floating string) spec.Service {
		return spec.Service{ID: id, Ports: []spec.Port{{Mode: mode, Floating: floating}}}
	}
	services := []spec.Service{
		port("here", spec.PortLocal, "public"), port("near", spec.PortLocal, ""), port("dark", spec.PortIngress, ""),
		port("draining", spec.PortIngress, ""), port("unrelated", spec.PortLocal, "second"),
		{ID: "routed", Spec: spec.ServiceSpec{Routes: []spec.Route{{}}}},
	}
	active := func(service, node string) spec.Endpoint {
		return spec.Endpoint{Service: service, Node: node, State: spec.EndpointActive}
	}
	v := &spec.View{
		Self: "self", Peers: []spec.Peer{{ID: "a", Answers: true}, {ID: "b", Answers: true, Dark: true}, {ID: "self"}},
		Endpoints: []spec.Endpoint{
			active("here", "self"), active("near", "a"), active("dark", "b"), active("unrelated", "self"),
			active("routed", "self"), {Service: "draining", Node: "self", State: spec.EndpointDraining},
		},
	}
	want := election.Input{Services: 5, Unreached: 2, Replicas: 2, Serves: 1, Refuses: 2}
	if got := reachOf(v).serves(spec.Address{Name: "public"}, spec.NewCatalog(services).All(), false); got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if v.Peers[0].Dark = true; !reachOf(v).broken {
		t.Error("a node that reaches no other isn't broken")
	}
}
