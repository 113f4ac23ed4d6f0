package election

import "time"

// By how much a node raises the term when it takes an address.
const (
	termAlone     = 1
	termInCompany = 2
)

func (e *Election) nextTerm(by uint64) uint64 {
	e.term += by
	return e.term
}

func (e *Election) signOfLife(now time.Time) { e.alive, e.misses = now, 0 }

// patience returns how long the holder may be silent. On a link it is near, whatever way the cluster's network takes.
func (e *Election) patience() time.Duration {
	if e.in.FarHolder && e.cfg.Mode != Link {
		return max(e.in.Patience, e.in.Repair)
	}
	return e.in.Patience
}

// watch takes the address if it is offered or free. It reports whether to probe.
func (e *Election) watch(now time.Time) (probe bool) {
	if !e.self.Able || !e.speaks {
		e.misses = 0
		return false
	}
	for _, p := range e.peers {
		if p.Stage.claims() && p.Successor == e.self.id && p.lively(now) && !e.in.Lagging {
			p.Successor = ""
			e.quiet = now
			e.claim(e.nextTerm(termInCompany))
			return false
		}
	}
	interval := Tick
	if e.misses >= slowMisses {
		interval = silence
	}
	// The probes take the last part of the patience.
	if now.Sub(e.alive) < max(silence, e.patience()-linkMisses*Tick) || !due(&e.probed, now, interval) {
		return false
	}
	if e.misses == 0 {
		e.doubted = now
	}
	if !e.free(now) {
		e.misses++
		return e.cfg.Mode == Link || e.holder != ""
	}
	switch {
	case e.hears(now, lively):
		e.claim(e.nextTerm(termInCompany))
	case e.in.Router && e.unheard > askTicks:
		e.claim(0) // not even the router answers, so the holder is probably well
	default:
		e.claim(e.nextTerm(termAlone))
	}
	return false
}

// free reports whether enough probes were unanswered for this node to take the address.
func (e *Election) free(now time.Time) bool {
	need, rank, late := linkMisses, 0, 0
	if e.cfg.Mode != Link {
		need = machineMisses
	}
	for _, p := range e.peers {
		switch {
		case p.lively(now) && (p.Stage.claims() || p.Vouches):
			return false
		case p.lively(now) && p.rank(&e.self) > 0:
			rank += rankMisses
		case !p.Stage.claims() && p.compare(e.self.Fitness) > 0:
			late = fitterMisses
		}
	}
	// A node that is cut off without a replica would take the clients away from a holder that serves them.
	if !e.hears(now, lively) && e.in.Nodes >= quorumNodes && e.in.Services > 0 && e.in.Replicas == 0 &&
		now.Sub(e.doubted) < aloneWait {
		return false
	}
	// The nodes begin to listen for a new address at the same moment, so they must take turns after that, too.
	return e.misses >= need+rank+late && !now.Before(e.quiet.Add(time.Duration(rank)*Tick))
}
