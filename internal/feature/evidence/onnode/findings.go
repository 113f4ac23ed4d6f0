package onnode

import (
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/feature/evidence"
)

// findings is the node's record at one time.
type findings struct {
	evidence.Scene
	ways   []evidence.Summary
	faults []evidence.Fault
	blind  error
	busy   bool // the capture has lately been off
}

// lacksPrograms reports whether the node has a network, but no programs that watch it.
func (f *findings) lacksPrograms() bool { return f.blind != nil && f.blind != errNoNetwork }

// findings returns the record. Conntrack stands in for the programs where they don't run.
func (w *Witness) findings() findings {
	w.step(true)
	f, now := findings{Scene: w.scene()}, time.Now()
	w.mu.Lock()
	f.ways, f.faults, f.blind = w.tracker.Ways(now), w.tracker.Faults(f.Scene, now), w.blind
	f.busy = w.watcher != nil && now.Sub(w.capture.lastOff) < evidence.BrokenAfter
	w.mu.Unlock()
	switch {
	case f.busy: // no socket of the node retransmits the packets that it only forwards. The host's conntrack has those
		f.merge(w.tracked.read(w.cfg.Kernel, f.Scene, f.Places()[:1]), now)
	case f.lacksPrograms():
		f.merge(w.tracked.read(w.cfg.Kernel, f.Scene, f.Places()), now)
	}
	return f
}

// merge adds the ways and faults of conntrack's record, but for the calls of which the programs have news.
func (f *findings) merge(conntrack *evidence.Record, now time.Time) {
	type call struct {
		client netip.Addr
		asked  netip.AddrPort
	}
	known := map[call]bool{}
	for _, way := range f.ways {
		if way.Failing || now.Sub(way.WorkedAt) < evidence.BrokenAfter {
			known[call{way.Ends.Client, way.Ends.Asked}] = true
		}
	}
	isKnown := func(way evidence.Way) bool { return known[call{way.Ends.Client, way.Ends.Asked}] }
	for _, way := range conntrack.Ways(now) {
		if !isKnown(way.Way) {
			f.ways = append(f.ways, way)
		}
	}
	for _, x := range conntrack.Faults(f.Scene, now) {
		if !slices.ContainsFunc(x.Ways, isKnown) {
			f.faults = append(f.faults, x)
		}
	}
}

// tracked is a record that is made of conntrack's entries when somebody asks.
type tracked struct {
	mu     sync.Mutex
	record *evidence.Record // it doesn't change
	until  time.Time
}

func (t *tracked) read(kernel evidence.Kernel, s evidence.Scene, places []evidence.Place) *evidence.Record {
	t.mu.Lock()
	defer t.mu.Unlock()
	start := time.Now()
	if start.Before(t.until) {
		return t.record
	}
	var all []evidence.Outcome
	for _, place := range places {
		if place.Kind != evidence.InTask {
			outcomes, _ := kernel.Tracked(&place) // a namespace may just have gone
			all = append(all, outcomes...)
		}
	}
	slices.SortFunc(all, func(a, b evidence.Outcome) int { return a.Since.Compare(b.Since) })
	t.record = evidence.NewRecord()
	for _, o := range all {
		// Several namespaces track a connection. The one that knows its client best counts.
		e, ours := s.Ends(o.Opening)
		inside := e.Kind == evidence.FromTask || e.Kind == evidence.FromProxy
		if ours && inside == (o.Opening[0].Place.Kind == evidence.InNetwork) {
			t.record.Add(e, o, evidence.Outcome{})
		}
	}
	t.until = time.Now().Add(min(100*time.Since(start), evidence.BrokenAfter/2))
	return t.record
}
