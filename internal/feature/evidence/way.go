package evidence

import "time"

const (
	// seriesGap is the longest time between two failures of one series.
	seriesGap = 35 * time.Second
	// lateDrop is how long after a packet the kernel may drop it, as when a neighbour stays silent.
	lateDrop = 10 * time.Second
)

// Way sums up the connections with the same ends.
type Way struct {
	Ends   Ends
	Last   Outcome // the last failure, or else the last connection
	Failed uint64

	touched time.Time
	series  series // the present one
}

// series is a way's failures in a row.
type series struct {
	failures    int
	first, last time.Time // when the first connection began to fail, and when a client last tried

	capturedAtFirst, capturedAtLast time.Duration // [Record.Captured] at those times

	othersWork   bool // other replicas have worked during the series
	afterSuccess bool // a success lies between this series and the one just before
}

func (s *series) length() time.Duration { return s.last.Sub(s.first) }

// failedLately reports whether a failure at a time would continue the way's series.
func (w *Way) failedLately(now time.Time) bool { return now.Sub(w.series.last) <= seriesGap }

// addFailure counts a connection that has just failed. A success or a gap before it begins a new series.
func (r *Record) addFailure(w *Way, o Outcome) {
	s := &w.series
	continues := w.failedLately(o.Since)
	worked := r.successes[w.Ends.scope(oneClient, oneReplica)].beyond(o).After(s.first)
	if !continues || worked {
		s.afterSuccess = continues && w.Last.Stage == o.Stage && o.Since.After(s.last)
		s.failures, s.othersWork = 0, false
		s.first, s.capturedAtFirst = o.Since, r.Captured
	}
	others := r.successes[w.Ends.scope(allClients, allReplicas)].beyond(o)
	if s.failures > 0 && others.After(s.first) {
		s.othersWork = true
	}
	s.failures++
	w.Failed++
}

// updateFailure takes the news of a failed connection that is already counted.
func (r *Record) updateFailure(w *Way, o Outcome) {
	if o.Tried.After(w.series.last) {
		w.series.last, w.series.capturedAtLast = o.Tried, r.Captured
	}
	if !w.awaitsDrop(o) {
		w.Last = o
	}
}

// awaitsDrop reports whether a lost packet will probably be dropped as the last one was. Until then the last one tells more.
func (w *Way) awaitsDrop(o Outcome) bool {
	lacksDrop := w.series.failures > 1 && w.Last.Lost.dropped() && o.Lost.passed()
	return lacksDrop && o.Stage == w.Last.Stage && o.Since.Sub(w.Last.Since) < lateDrop
}

// failing reports whether no success is known that came after a way's last failure. A success with another replica counts,
// unless the failures have gone on beside such successes.
func (r *Record) failing(w *Way) bool {
	if w.series.failures == 0 {
		return false
	}
	counted := allReplicas
	if w.series.othersWork {
		counted = oneReplica
	}
	return !r.successes[w.Ends.scope(oneClient, counted)].beyond(w.Last).After(w.series.last)
}

// confirmed reports whether the node would have seen successes of a way since it began to fail.
func (r *Record) confirmed(w *Way) bool {
	return w.Last.Opening.byConntrack() || r.capturedSince(w.series.capturedAtFirst) >= confirmTime
}

// wouldSeeRecovery reports whether the node would probably have seen a success after a way's last failure.
func (r *Record) wouldSeeRecovery(w *Way, now time.Time) bool {
	needed := min(checkTime, now.Sub(w.series.last)-2*checkTime)
	return r.confirmed(w) || r.capturedSince(w.series.capturedAtLast) >= needed
}

// alternates reports whether a short series of failures follows a success that followed a failure.
func (w *Way) alternates() bool {
	short := w.series.failures > 0 && w.series.failures < 3
	return short && w.series.afterSuccess && w.Last.End != EndMute
}

// Summary is a way with the record's opinion of it.
type Summary struct {
	Way
	FailedAt, WorkedAt time.Time // zero: never
	// Failing is set if no connection has come further since the last failure. Mixed is set if they fail and work in turn.
	Failing, Mixed bool
}

func (r *Record) summarize(w *Way, now time.Time) Summary {
	failing := r.failing(w)
	certain := failing && r.wouldSeeRecovery(w, now)
	return Summary{
		Way:      *w,
		FailedAt: w.series.last,
		WorkedAt: r.successes[w.Ends.scope(oneClient, oneReplica)].last(),
		Failing:  certain,
		Mixed:    w.alternates() || failing && !certain,
	}
}
