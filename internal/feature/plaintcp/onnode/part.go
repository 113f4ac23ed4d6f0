// Package onnode is the agent's part of plain TCP. It gives each busy connection an outer one, and ends that when it
// fails or idles.
package onnode

import (
	"context"
	"crypto"
	"log/slog"
	"maps"
	"net/netip"
	"slices"
	"sync"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// Config is what a Part needs of its node.
type Config struct {
	Kernel     plaintcp.Kernel // nil: the node can't use plain TCP
	Signer     crypto.Signer   // the key of the node's certificate
	Assignment func() *assignment.Assignment
	Log        *slog.Logger
}

// Part is plain TCP on one node.
type Part struct {
	cfg  Config
	loop *reconcile.Loop[plaintcp.State, plaintcp.Observed]

	running sync.WaitGroup
	server  server // only the loop's goroutine uses it

	mu     sync.Mutex
	view   *spec.View
	want   plaintcp.State
	off    string // why want is empty
	have   plaintcp.Observed
	deaf   error // why the node doesn't listen
	all    map[*flow]bool
	flows  map[plaintcp.Flow]*flow // those that are still for their first inner connection
	pairs  map[string]*pair        // by the other node's ID
	budget budget
	counts counts
}

// New returns a Part that does nothing before Run.
func New(cfg Config) *Part {
	p := &Part{cfg: cfg, all: map[*flow]bool{}, flows: map[plaintcp.Flow]*flow{}, pairs: map[string]*pair{}, off: "the managers haven't answered yet"}
	p.counts.failures = map[failure]uint64{}
	p.loop = reconcile.New("plain TCP", plaintcp.Target{Kernel: cfg.Kernel}, reconcile.Options{Log: cfg.Log})
	return p
}

// Follow takes each new View.
func (p *Part) Follow(v *spec.View) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var want plaintcp.State
	switch a := p.cfg.Assignment(); {
	case !a.Known():
	case !a.PlainTCP:
		p.off = "'shoal cluster update --plain-tcp' turns it on"
	case v.EncryptAll || spec.InMesh(v.Underlay.Addr):
		p.off = "all traffic between nodes is encrypted"
	case p.cfg.Kernel == nil:
		p.off = "it needs the whole fast path"
	default:
		want, p.off = plaintcp.Desired(v), ""
		want.Asked = p.want.Asked
	}
	p.view, p.want = v, want
	maps.DeleteFunc(p.pairs, func(id string, _ *pair) bool { _, ok := v.Peer(id); return !ok })
	for c := range p.all {
		if !p.allows(c.Flow, c.peer) {
			c.cancel(nil)
		}
	}
	p.loop.Set(want)
}

// allows reports whether a connection to a node may stay out of the tunnel. p.mu is held.
func (p *Part) allows(f plaintcp.Flow, with spec.Peer) bool {
	now, ok := p.view.Peer(with.ID)
	return ok && now.Routed() && !now.Dark && now.Addr == with.Addr && now.Number == f.Node && p.want.Has(f.Network)
}

// Wake has the kernel read again, because a network's namespace may have been made.
func (p *Part) Wake() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.have.Absent) > 0 {
		p.loop.Wake()
	}
}

// Run serves plain TCP until ctx ends. It returns when all outer connections have ended.
func (p *Part) Run(ctx context.Context) {
	if p.cfg.Kernel == nil {
		return
	}
	defer p.running.Wait()
	p.loop.OnObserve(func(have plaintcp.Observed) {
		p.mu.Lock()
		p.have = have
		at := p.want.At
		p.mu.Unlock()
		p.listen(ctx, at)
	})
	p.running.Go(func() { p.loop.Run(ctx) })
	for {
		select {
		case <-ctx.Done():
			return
		case b := <-p.cfg.Kernel.Busy():
			if c := p.admit(ctx, b); c != nil {
				p.running.Go(func() { p.end(c, p.open(c, b)) })
			}
		}
	}
}

// place returns the node's View, and where it accepts outer connections.
func (p *Part) place() (*spec.View, netip.AddrPort) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.view, p.want.At
}

// diverts reports whether plain TCP to a node would evade a routing rule for VXLAN.
func (p *Part) diverts(to spec.Peer) bool {
	_, at := p.place()
	router, ok := p.cfg.Kernel.(plaintcp.Router)
	return ok && at.IsValid() && router.Diverted(at.Addr(), netip.AddrPortFrom(to.Addr, at.Port()))
}

// obstacle says why the node opens and accepts no outer connections at present, or returns "".
func (p *Part) obstacle() string {
	v, at := p.place()
	takes := func(port spec.Port) bool { return port.Protocol == spec.TCP && port.Published == at.Port() }
	for _, s := range v.AllServices().With(spec.Exposed) {
		if slices.ContainsFunc(s.Ports, takes) {
			return "service " + s.Spec.Name + " publishes its port"
		}
	}
	return p.cfg.Kernel.Obstacle()
}
