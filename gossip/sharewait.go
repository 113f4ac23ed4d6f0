package gossip

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
)

// errRescoped ends a wait during which the cluster became large or small.
var errRescoped = errors.New("gossip: the scope changed")

// partnerWait is a wait for some partners.
type partnerWait struct {
	left map[string]uint64 // partners, and the sequence that each had to have at the beginning
	done func(p *partner, seq uint64) bool
	over chan struct{}
}

// settle takes out the partners that are done, dead or gone. Unless all is set, it stops at the
// first one that isn't. Under mu.
func (w *partnerWait) settle(g *Gossip, all bool) {
	for id, seq := range w.left {
		if p, m := g.partners[id], g.members[id]; p == nil || m == nil || !m.life.Reachable() || p.down && m.life.Silent() || w.done(p, seq) {
			delete(w.left, id)
		} else if !all {
			return
		}
	}
}

// progressed ends the waits for partners that are over. Under mu.
func (g *Gossip) progressed() {
	g.waits = slices.DeleteFunc(g.waits, func(w *partnerWait) bool {
		if w.settle(g, false); len(w.left) > 0 {
			return false
		}
		close(w.over)
		return true
	})
}

// awaitPartners waits until done is true for each living partner on the networks; nil means all
// networks. When ctx ends first, it returns the other partners, sorted.
func (g *Gossip) awaitPartners(ctx context.Context, networks []string, done func(p *partner, seq uint64) bool) (missing []string, err error) {
	w := &partnerWait{left: map[string]uint64{}, done: done, over: make(chan struct{})}
	var ended <-chan struct{}
	if run := g.running(); run != nil {
		ended = run.Done()
	}
	g.mu.Lock()
	for id, p := range g.partners {
		if networks == nil || p.sharesAny(networks) {
			w.left[id] = p.seq
		}
	}
	g.waits = append(g.waits, w)
	g.progressed()
	g.mu.Unlock()
	select {
	case <-w.over:
	case <-ended:
		err = context.Canceled
	case <-ctx.Done():
		err = ctx.Err()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.waits = slices.DeleteFunc(g.waits, func(o *partnerWait) bool { return o == w })
	if !g.scoped() {
		return nil, errRescoped
	}
	if w.settle(g, true); len(w.left) == 0 {
		return nil, nil
	}
	return slices.Sorted(maps.Keys(w.left)), fmt.Errorf("gossip: timed out: %d of the other nodes have not confirmed the latest endpoints: %w", len(w.left), err)
}

// BarrierOn is Barrier for the nodes that have one of the networks; nil means all networks.
// Without a Scope, all nodes are asked.
func (g *Gossip) BarrierOn(ctx context.Context, networks []string) (missing []string, err error) {
	for {
		missing, err = g.barrier(ctx)
		if errors.Is(err, errRescoped) {
			missing, err = g.awaitPartners(ctx, networks, func(p *partner, seq uint64) bool { return p.applied >= seq })
		}
		if !errors.Is(err, errRescoped) {
			return missing, err
		}
	}
}

// Heard waits until the Snapshot has the endpoints that living nodes have on the networks; nil
// means all networks. With a Scope, these arrive only after the network has come to this node.
// When ctx ends first, it returns the nodes that haven't sent theirs.
func (g *Gossip) Heard(ctx context.Context, networks []string) (missing []string) {
	missing, _ = g.awaitPartners(ctx, networks, func(p *partner, _ uint64) bool { return p.told(networks) })
	return missing
}

// told reports whether the partner's last share covered those of the networks that both have.
func (p *partner) told(networks []string) bool {
	if networks == nil {
		networks = p.networks
	}
	return !slices.ContainsFunc(networks, func(n string) bool {
		_, heard := slices.BinarySearch(p.heard, n)
		return !heard && p.shares(n)
	})
}

// heardAll reports whether every living partner has sent its share. Under mu.
func (g *Gossip) heardAll() bool {
	for id, p := range g.partners {
		if g.members[id].life.Reachable() && !p.told(nil) {
			return false
		}
	}
	return true
}
