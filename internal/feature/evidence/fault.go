package evidence

import (
	"cmp"
	"slices"
	"time"
)

const (
	// BrokenAfter is how long all connections of a way must fail before doctor warns.
	BrokenAfter = 30 * time.Second
	// minFaultSpan is how much of that time the clients' attempts must span.
	minFaultSpan = 24 * time.Second
	minAttempts  = 3
)

// Fault is some ways on which all connections fail.
type Fault struct {
	Ways       []Way // the first tells most
	Since      time.Time
	OneReplica bool // the other replicas work
}

// Faults returns the ways on which all connections have failed for BrokenAfter, the oldest first. It leaves out scans, and
// banned clients beside others that succeed.
func (r *Record) Faults(s Scene, now time.Time) (out []Fault) {
	left := r.suspects(s, now)
	for _, scopeOf := range faultScopes {
		groups := groupWays(left, scopeOf)
		left = nil
		for key, ways := range groups {
			if f, ok := r.fault(key, ways, now); ok {
				out = append(out, f)
			} else {
				left = append(left, ways...)
			}
		}
	}
	out = withoutDuplicates(out)
	slices.SortFunc(out, func(a, b Fault) int { return a.Since.Compare(b.Since) })
	return out
}

// faultScopes go from the widest scope to the narrowest, so that a fault is reported once.
var faultScopes = []func(Ends) scope{
	func(e Ends) scope { return e.scope(allClients, allReplicas) },
	func(e Ends) scope { return e.scope(allClients, oneReplica) },
	func(e Ends) scope {
		if e.Kind == FromTask {
			return e.scope(oneClient, allReplicas)
		}
		return e.scope(allClients, allReplicas)
	},
}

// suspects returns the ways that are failing now, and are neither a scan nor noise.
func (r *Record) suspects(s Scene, now time.Time) (out []Way) {
	scans := r.scans(now)
	for _, w := range r.ways {
		failingNow := r.failing(w) && w.failedLately(now)
		if failingNow && !scans[w.Ends] && !s.isNoise(w) {
			out = append(out, *w)
		}
	}
	return out
}

func groupWays(ways []Way, scopeOf func(Ends) scope) map[scope][]Way {
	groups := map[scope][]Way{}
	for _, w := range ways {
		key := scopeOf(w.Ends)
		groups[key] = append(groups[key], w)
	}
	return groups
}

// withoutDuplicates leaves out each fault from an unknown node that is also there with a known one. Without the capture,
// a busy node knows less of the same connections.
func withoutDuplicates(faults []Fault) []Fault {
	type pair struct{ source, destination string }
	known := map[pair]bool{}
	for _, f := range faults {
		if e := f.Ways[0].Ends; e.From != UnknownNode {
			known[pair{e.Source, e.Destination}] = true
		}
	}
	return slices.DeleteFunc(faults, func(f Fault) bool {
		e := f.Ways[0].Ends
		return e.From == UnknownNode && known[pair{e.Source, e.Destination}]
	})
}

// fault reports whether the failing ways of a scope have had no success beside them for long enough.
func (r *Record) fault(key scope, ways []Way, now time.Time) (Fault, bool) {
	slices.SortFunc(ways, func(a, b Way) int {
		return cmp.Or(cmp.Compare(len(b.Last.Opening), len(a.Last.Opening)), b.series.last.Compare(a.series.last))
	})
	oldest := slices.MinFunc(ways, func(a, b Way) int { return a.series.first.Compare(b.series.first) })
	success := r.successes[key]
	since := later(oldest.series.first, success.beyond(ways[0].Last))
	attempts, tried := countAttempts(ways)
	lasts := now.Sub(since) >= BrokenAfter && tried.Sub(since) >= minFaultSpan && attempts >= minAttempts
	// A success beside the failures shows that the way works. On a busy node the next successes aren't seen.
	mayWork := since.After(oldest.series.first) && !oldest.Last.Opening.byConntrack() && r.capturedSince(success.capturedAt) < confirmTime
	certain := r.confirmed(&oldest) && !mayWork
	broken := lasts && certain && !r.banned(ways, since, now)
	return Fault{Ways: ways, Since: since, OneReplica: key.replica != ""}, broken
}

// countAttempts returns how often the clients of some ways have tried, and when they last did.
func countAttempts(ways []Way) (attempts int, last time.Time) {
	for _, w := range ways {
		last = later(last, w.series.last)
		attempts += w.series.failures
		if w.Last.Stage <= FirstAnswer && w.Last.Tried.Sub(w.Last.Since) > minFaultSpan {
			attempts += w.Last.Copies // one client that has never given up
		}
	}
	return attempts, last
}
