// Package pairs chooses the cipher between this node and each other one. A pair gets keys for ESP from a new TLS session,
// and sends by ESP while its probes pass. At all other times it sends by WireGuard.
package pairs

import (
	"context"
	"log/slog"
	"maps"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// Config is what a Part needs of its node.
type Config struct {
	Kernel    esp.Kernel // nil: the node has no encrypted networks
	WireGuard bool       // the admin forces it

	View    func() *spec.View
	Overlay func() *overlay.State // returns what the kernel has of it, or nil
	Unheard func() []netip.Addr   // returns the addresses inside of WireGuard that don't answer
	Large   func() bool           // reports whether the cluster is large

	// Dial opens a new connection for keys to a node. Accepted has those of other nodes, and Identify tells whose one is.
	Dial     func(ctx context.Context, node, addr string) (Secrets, error)
	Accepted <-chan net.Conn
	Identify func(net.Conn) (node string, c Secrets)

	Changed func() // is called when a pair has another cipher
	Log     *slog.Logger
}

// Part has the pairs of one node.
type Part struct {
	cfg     Config
	loop    *reconcile.Loop[esp.Want, esp.Have]
	stir    chan struct{} // size 1
	running sync.WaitGroup
	epoch   time.Time // of the stamps in probes

	// Only Run's goroutine uses these.
	ability  ability
	looked   time.Time // at the View
	sweeping bool      // the loop has had a want

	mu      sync.Mutex
	place   place
	pairs   map[string]*pair // by node ID
	watched map[string]bool
	have    esp.Have
	device  time.Time // since when the device is as it should be
	conn    listener
}

// New returns a Part that does nothing before Run.
func New(cfg Config) *Part {
	p := &Part{cfg: cfg, stir: make(chan struct{}, 1), epoch: time.Now(), pairs: map[string]*pair{}}
	p.loop = reconcile.New("ESP", &esp.Target{Kernel: cfg.Kernel}, reconcile.Options{Period: esp.Period, Log: cfg.Log})
	p.loop.OnObserve(p.observed)
	return p
}

// Run keeps the pairs until ctx ends. The kernel then returns to WireGuard within esp.Lease.
func (p *Part) Run(ctx context.Context) {
	if p.cfg.Kernel == nil {
		return
	}
	defer p.running.Wait()
	defer p.closeConn()
	p.running.Go(func() { p.loop.Run(ctx) })
	p.running.Go(func() { p.serve(ctx) })
	if p.cfg.Kernel.Used() {
		p.sweep(ctx)
	}
	sleep.Loop(ctx, p.stir, func(time.Duration) time.Duration {
		now := time.Now()
		if now.Sub(p.looked) >= probeEvery/2 {
			p.looked = now
			p.look(ctx, now)
		}
		return p.step(ctx, now)
	})
}

// sweep has the loop look after the kernel from now on. A node that never uses ESP doesn't ask its kernel.
func (p *Part) sweep(ctx context.Context) {
	if p.sweeping {
		return
	}
	p.sweeping = true
	p.running.Go(func() {
		if err := p.cfg.Kernel.Watch(ctx, p.loop.Wake); err != nil {
			p.cfg.Log.Warn("can't subscribe to changes of the xfrm state; reading it periodically", "error", err)
		}
	})
}

// step does what is due for each pair, and returns the time until the next step.
func (p *Part) step(ctx context.Context, now time.Time) time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.listen()
	wait, want := sleep.UntilBeat(probeEvery), p.place.Want
	for _, id := range slices.Sorted(maps.Keys(p.pairs)) {
		x := p.pairs[id]
		p.review(x, now)
		if p.needsKeys(x, now) {
			p.renew(ctx, x)
		}
		if x.retry.After(now) {
			wait = min(wait, x.retry.Sub(now))
		}
		if x.session == nil {
			continue
		}
		if x.proof.due(now) {
			p.probe(x, now)
		}
		carries := x.proof.holds(now)
		if carries {
			x.why = nil
		} else {
			wait = min(wait, askEvery)
		}
		want.Pairs = append(want.Pairs, esp.Pair{Session: x.session.Session, Carries: carries})
	}
	if p.sweeping {
		p.loop.Set(want)
	}
	return wait
}

// observed takes a reading of the kernel.
func (p *Part) observed(h esp.Have) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if h.Index != p.have.Index || h.Device != p.have.Device {
		p.device = h.At
	}
	changed := !slices.Equal(h.Routes, p.have.Routes)
	p.have = h
	if changed {
		p.cfg.Changed()
	}
	wake.Up(p.stir)
}

// Watch takes the nodes that this one's tasks exchange packets with. In a large cluster, it asks only these for keys.
func (p *Part) Watch(nodes []string) {
	watched := map[string]bool{}
	for _, id := range nodes {
		watched[id] = true
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.watched = watched
}

// Doubt tells that a packet to a node was lost. The pair sends by WireGuard until another probe has passed.
func (p *Part) Doubt(node string) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if x := p.pairs[node]; x != nil && x.session != nil {
		x.proof.doubt(time.Now())
		wake.Up(p.stir)
		p.loop.Wake() // the device may be gone
	}
}
