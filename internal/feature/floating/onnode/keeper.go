// Package onnode runs the election of each floating address on a node, and does what its result asks: it puts the
// address on a device, announces it, and takes it off.
//
// One goroutine owns all state. Sockets and commands hand it events, and the other parts of the agent read its
// snapshots.
package onnode

import (
	"context"
	"log/slog"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/spec"
)

const (
	wireWait  = 5 * time.Second  // for the data planes of a new agent
	lagWait   = time.Second      // for them to apply a change of a holder
	yieldWait = 20 * time.Second // for successors, beside the time for their commands
	maxEvents = 4096             // that wait for the loop; more are lost, as packets may be
)

// Machine is what a node has for floating addresses.
type Machine struct {
	Kernel announce.Kernel // nil: the node holds no address
	// Command is the program that moves an address to this node; empty: the node holds no address that needs one.
	Command string
	// File keeps the holders for the next agent. It should not outlast a reboot.
	File string
}

// Notes carries the election's messages between nodes. See gossip.Gossip.
type Notes interface {
	SealNote(text []byte) []byte
	OpenNote(note []byte) (text []byte, ok bool)
	SendNote(to netip.AddrPort, note []byte)
	OnNote(read func(text []byte))
}

// Plane is the node's data plane. See dataplane.Dataplane.
type Plane interface {
	View() *spec.View
	Applied(context.Context) error
	Wake()
}

// Config is what a Keeper needs of its node.
type Config struct {
	Machine
	Node       string // ID
	Assignment func() *assignment.Assignment
	Notes      Notes
	Plane      Plane
	// Present reports whether the machine with a control port answers, even without an agent.
	Present func(context.Context, netip.AddrPort) bool
	// Far reports whether the mesh is between this node and one that isn't near; nil: all are near.
	Far func(node string) bool
	// Proxy reports whether the node's proxy serves; nil: it has none.
	Proxy   func() bool
	Changed func() // is called when there is news for the leader
	Log     *slog.Logger
}

// event changes the Keeper's state, in its goroutine.
type event func(now time.Time)

// Keeper takes part in the elections of all floating addresses.
type Keeper struct {
	cfg      Config
	events   chan event
	wake     chan struct{} // size 1
	workers  sync.WaitGroup
	snapshot atomic.Pointer[snapshot]
	wanted   atomic.Pointer[map[netip.Addr]string] // address IDs, for the readers of links
	changed  atomic.Bool                           // the kernel has reported a change
	wired    atomic.Bool                           // the data planes have applied a complete View
	lagging  atomic.Int32                          // changes of holders that the data planes haven't applied
	yielding atomic.Int32

	addresses map[string]*address // by ID
	inputs    inputs
	kernel    kernel
	links     map[string]*link     // by device
	owners    map[string]string    // node IDs by MAC address
	probed    map[string]time.Time // when each machine was last probed, by node ID
	memory    memory
	stamp     int64 // of the last message
}

// New returns a Keeper that knows the holders which the last agent knew. It does nothing before Run.
func New(cfg Config) *Keeper {
	k := &Keeper{
		cfg: cfg, events: make(chan event, maxEvents), wake: make(chan struct{}, 1),
		addresses: map[string]*address{}, links: map[string]*link{}, probed: map[string]time.Time{},
	}
	k.load()
	cfg.Notes.OnNote(func(text []byte) { k.read(text, nil) })
	return k
}

// Follow writes the holders into a new View, and has the elections take up what the View changes.
func (k *Keeper) Follow(v *spec.View) {
	s := k.snapshot.Load()
	v.Holders, v.Former, v.Translated = s.holders, s.former, s.translated
	if len(v.Addresses) > 0 {
		wake.Up(k.wake)
	}
}

func (k *Keeper) post(e event) {
	select {
	case k.events <- e:
	default:
	}
}

// Run holds the elections until ctx ends. It leaves the addresses in the kernel, for the next agent.
func (k *Keeper) Run(ctx context.Context) {
	defer k.workers.Wait()
	if a := k.cfg.Assignment(); a.Known() && len(a.Addresses) == 0 {
		k.pass(ctx, true) // removes what an earlier agent has left
	}
	for ctx.Err() == nil {
		if a := k.cfg.Assignment(); a != nil && len(a.Addresses) > 0 {
			k.run(ctx)
		}
		select {
		case <-ctx.Done():
		case <-k.wake:
		}
	}
}

// run returns when the cluster has no more addresses, and the kernel neither.
func (k *Keeper) run(ctx context.Context) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer k.closeLinks(func(*link) bool { return true })
	k.workers.Go(func() { k.watch(ctx) })
	k.workers.Go(func() { k.awaitPlanes(ctx) })
	ticker := time.NewTicker(election.Tick)
	defer ticker.Stop()
	for all := true; ; {
		for range len(k.events) {
			(<-k.events)(time.Now())
		}
		if k.pass(ctx, all); len(k.addresses) == 0 && len(k.kernel.Placed) == 0 {
			return
		}
		select {
		case <-ctx.Done():
			return
		case e := <-k.events:
			e(time.Now())
			all = false
		case <-k.wake:
			all = false
		case <-ticker.C:
			all = true
		}
	}
}

// pass steps all elections, or only those with news, and carries out their results.
func (k *Keeper) pass(ctx context.Context, all bool) {
	all = k.refresh(time.Now()) || all
	k.share()
	now := time.Now()
	var stepped []*address
	for _, a := range k.addresses {
		if all || a.news {
			a.in.FarHolder = a.in.Repair > 0 && k.cfg.Far != nil && a.election.Holder() != "" && k.cfg.Far(a.election.Holder())
			a.step(now)
			stepped = append(stepped, a)
		}
	}
	k.place(now)
	for _, a := range stepped {
		k.act(ctx, a)
	}
	k.askRouters(stepped)
	for _, l := range k.links {
		l.flush(now)
	}
	k.tell(stepped)
	if all || anyChanged(stepped) {
		k.publish(ctx)
	}
}

// awaitPlanes notes when the node serves its ports. A plane that fails doesn't keep it from holding addresses.
func (k *Keeper) awaitPlanes(ctx context.Context) {
	for v := k.cfg.Plane.View(); v == nil || !v.Complete; v = k.cfg.Plane.View() {
		if !sleep.For(ctx, election.Tick) {
			return
		}
	}
	ctx, cancel := context.WithTimeout(ctx, wireWait)
	defer cancel()
	_ = k.cfg.Plane.Applied(ctx)
	k.wired.Store(true)
}

// tellPlanes has the data planes follow new holders. Handovers wait for that: the rules keep the old connections.
func (k *Keeper) tellPlanes(ctx context.Context) {
	k.cfg.Plane.Wake()
	k.lagging.Add(1)
	k.workers.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, lagWait)
		defer cancel()
		_ = k.cfg.Plane.Applied(ctx)
		k.lagging.Add(-1)
		wake.Up(k.wake)
	})
}

// Yield gives all addresses to other nodes, and returns once the node has none. The node takes none until resume is
// called.
func (k *Keeper) Yield(ctx context.Context) (resume func()) {
	k.yielding.Add(1)
	longest := spec.DefaultCommandTimeout
	if a := k.cfg.Assignment(); a != nil {
		for _, address := range a.Addresses {
			longest = max(longest, commandTime(address))
		}
	}
	ctx, cancel := context.WithTimeout(ctx, yieldWait+longest)
	defer cancel()
	for k.snapshot.Load().busy && sleep.For(ctx, election.Tick) {
	}
	return func() { k.yielding.Add(-1) }
}
