package paths

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/spec"
)

// A tap slows its device down while it is open, so it rests after a packet. A network is busy from a packet until its
// next tap has seen none for busyFor.
const tapRest, busyFor = 3 * time.Second, 3 * time.Second

// Taps tell when networks exchange packets with other nodes. See vxlan.Taps.
type Taps interface {
	// Run must run while Await is used.
	Run(ctx context.Context) error
	// Await calls seen at the next packet of a network's namespace, and returns. It fails if it can't tell.
	Await(ctx context.Context, netns string, seen func()) error
}

// traffic finds the nodes whose death a client of this node would notice.
type traffic struct {
	taps     Taps
	instance string
	watch    func(nodes []string) // gets each new list
	changed  chan struct{}        // size 1: the View has other networks

	mu      sync.Mutex
	view    *spec.View
	idle    map[string]bool // by network ID; all others count as busy
	watched []string        // nil: not told yet
}

func (t *traffic) follow(v *spec.View) {
	if t.taps == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	sameNetwork := func(a, b spec.Network) bool { return a.ID == b.ID && a.Name == b.Name }
	if t.view == nil || !slices.EqualFunc(t.view.Networks, v.Networks, sameNetwork) {
		wake.Up(t.changed)
	}
	t.view = v
	t.tell()
}

func (t *traffic) setIdle(network string, idle bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.idle[network] == idle {
		return
	}
	if t.idle[network] = true; !idle {
		delete(t.idle, network)
	}
	t.tell()
}

// tell passes the nodes on, if they are others. t.mu is held.
func (t *traffic) tell() {
	if nodes := noticed(t.view, t.idle); t.watched == nil || !slices.Equal(nodes, t.watched) {
		t.watched = nodes
		t.watch(nodes)
	}
}

// noticed returns the nodes with endpoints on busy networks, and those that hold floating addresses. A holder watches
// all nodes. Networks on the LAN count as busy, because their traffic passes no device of Shoal.
func noticed(v *spec.View, idle map[string]bool) []string {
	busy, holds := map[string]bool{}, map[string]bool{}
	for _, n := range slices.Concat(v.Networks, v.LANs) {
		if n.Driver != spec.DriverBridge && !idle[n.ID] {
			busy[n.ID] = true
		}
	}
	for _, node := range v.Holders {
		holds[node] = true
	}
	nodes, endpoints := []string{}, v.AllEndpoints()
	onBusy := func(e *spec.Endpoint) bool { return busy[e.Network] }
	for _, p := range v.Peers {
		if p.ID != v.Self && (holds[p.ID] || holds[v.Self] || len(busy) > 0 && slices.ContainsFunc(endpoints.On(p.ID), onBusy)) {
			nodes = append(nodes, p.ID)
		}
	}
	return nodes
}

// run keeps a tap at each overlay network, until ctx ends or the taps fail.
func (t *traffic) run(ctx context.Context) error {
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	wg.Go(func() { cancel(t.taps.Run(ctx)) })
	stops := map[string]context.CancelFunc{} // by namespace
	for {
		select {
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-t.changed:
		}
		t.mu.Lock()
		networks := t.view.Networks
		t.mu.Unlock()
		kept := map[string]context.CancelFunc{}
		for _, n := range networks {
			if n.Driver == spec.DriverBridge {
				continue
			}
			netns := spec.OverlayNetns(t.instance, n)
			if kept[netns] = stops[netns]; kept[netns] == nil {
				own, stop := context.WithCancel(ctx)
				kept[netns] = stop
				wg.Go(func() { t.tap(own, n.ID, netns) })
			}
			delete(stops, netns)
		}
		for _, stop := range stops {
			stop()
		}
		stops = kept
	}
}

// tap tells whether a network is idle, until ctx ends. A network whose tap fails counts as busy.
func (t *traffic) tap(ctx context.Context, network, netns string) {
	for sleep.For(ctx, tapRest) {
		seen := make(chan struct{})
		see := sync.OnceFunc(func() { close(seen) })
		var tapping sync.WaitGroup
		tapping.Go(func() {
			defer see()
			_ = t.taps.Await(ctx, netns, see)
		})
		select {
		case <-seen:
		case <-time.After(busyFor):
			t.setIdle(network, true)
			<-seen
			t.setIdle(network, false)
		}
		tapping.Wait()
	}
}
