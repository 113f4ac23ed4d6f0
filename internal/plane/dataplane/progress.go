package dataplane

import (
	"context"
	"maps"
	"sync"

	"github.com/shoalnet/shoal/spec"
)

// progress records how far the planes are behind the newest View. Each change wakes all callers
// of await.
type progress struct {
	mu sync.Mutex
	ch chan struct{} // closed and replaced at each change

	requested uint64 // newest ticket taken
	composed  uint64 // newest ticket that a View has covered
	// want are the planes' generations of the newest View, have those of their newest passes.
	want, have generations
	of         sourced      // of that View
	pending    []appliedRev // Views not applied yet, oldest first
	// views are the Views that the overlay hasn't applied yet, oldest first. routed: it has applied a
	// complete one. held: parts of a View wait for the overlay.
	views    []pendingView
	newest   *spec.View
	unrouted unrouted
	routed   bool
	held     bool
	moves    generations // at which ports can move to another network; nil: none wait
}

// sourced is what a View was composed of.
type sourced struct {
	wakes    uint64
	assigned *Assignment
	rev      uint64 // of the snapshot
	gossip   Gossip // nil: there was no View yet
}

type pendingView struct {
	gen      uint64 // in the overlay's loop
	complete bool
}

// generations has a generation for each plane, in the order of the planes.
type generations []uint64

func (g generations) reached(want generations) bool {
	for i, w := range want {
		if g[i] < w {
			return false
		}
	}
	return true
}

type appliedRev struct {
	rev  uint64 // of the gossip snapshot in the View
	gens generations
}

func newProgress(planes int) *progress {
	return &progress{ch: make(chan struct{}), have: make(generations, planes), newest: &spec.View{}, unrouted: unrouted{}}
}

// update calls fn with the lock held.
func (p *progress) update(fn func(*progress)) {
	p.mu.Lock()
	fn(p)
	close(p.ch)
	p.ch = make(chan struct{})
	p.mu.Unlock()
}

// await returns when cond is true, which it calls with the lock held, or when ctx ends.
func (p *progress) await(ctx context.Context, cond func(*progress) bool) error {
	for {
		p.mu.Lock()
		ok, ch := cond(p), p.ch
		p.mu.Unlock()
		if ok {
			return nil
		}
		select {
		case <-ctx.Done():
			return ctx.Err()
		case <-ch:
		}
	}
}

// ticket numbers a request for a View.
func (p *progress) ticket() (t uint64) {
	p.update(func(p *progress) {
		p.requested++
		t = p.requested
	})
	return t
}

// routesWanted records a View that the overlay is about to apply. Endpoints that aren't in it
// may lose their routes from now on. p.mu must be held.
func (p *progress) routesWanted(gen uint64, v *spec.View, changed spec.Change) {
	if changed.In(spec.ChangedNetworks | spec.ChangedEndpoints) {
		p.unrouted.follow(gen, v, p.newest)
	}
	p.views, p.newest = append(p.views, pendingView{gen, v.Complete}), v
}

// routesMade records that the overlay has applied all Views up to a generation. It reports
// whether parts of a View waited for that.
func (p *progress) routesMade(gen uint64) (release bool) {
	p.update(func(p *progress) {
		var last *pendingView
		for len(p.views) > 0 && p.views[0].gen <= gen {
			last = &p.views[0]
			p.views = p.views[1:]
		}
		// Before the first complete View, the kernel state of an earlier agent is more
		// accurate than the Views.
		if last != nil && (last.complete || p.routed) {
			p.routed = true
			maps.DeleteFunc(p.unrouted, func(_ routeKey, since uint64) bool { return since <= last.gen })
			release, p.held = p.held, false
		}
	})
	return release
}

// portsDue reports, once, that the planes have come so far that ports can move.
func (p *progress) portsDue() (due bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if due = p.moves != nil && p.have.reached(p.moves); due {
		p.moves = nil
	}
	return due
}

// passed records a pass of a plane. It returns the newest gossip revision that all planes have
// applied, or 0 if that didn't change.
func (p *progress) passed(plane int, gen uint64) (rev uint64) {
	p.update(func(p *progress) {
		p.have[plane] = gen
		n := 0
		for n < len(p.pending) && p.have.reached(p.pending[n].gens) {
			rev = p.pending[n].rev
			n++
		}
		p.pending = p.pending[n:]
	})
	return rev
}
