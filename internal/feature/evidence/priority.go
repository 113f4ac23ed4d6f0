package evidence

import "time"

// Without the capture, a node sees failures but no successes. So a series of failures counts only after the capture has
// run beside it. These times count only while the capture is on.
const (
	// checkTime is how long the capture looks for a success after a failure.
	checkTime = 3 * time.Second
	// confirmTime is how long it looks for one during a series of failures.
	confirmTime = 10 * time.Second
)

// Priority is how much a busy node needs its capture.
type Priority int

// The priorities.
const (
	NoPriority   Priority = iota
	LowPriority           // a connection is in trouble
	HighPriority          // doctor may have to warn, or to stop warning
)

// CapturePriority returns how much the node needs its capture.
func (t *Tracker) CapturePriority(now time.Time) Priority {
	priority := NoPriority
	if now.Sub(t.troubled) < checkTime {
		priority = LowPriority
	}
	for _, w := range t.ways {
		if w.failedLately(now) && t.failing(w) {
			priority = max(priority, t.priorityOf(w, now))
		}
		if priority == HighPriority {
			break
		}
	}
	return priority
}

// priorityOf returns how much a failing way needs the capture.
func (r *Record) priorityOf(w *Way, now time.Time) Priority {
	others := r.successes[w.Ends.scope(allClients, oneReplica)]
	persists := w.series.length() > checkTime && now.Sub(others.beyond(w.Last)) > confirmTime
	unconfirmed := r.capturedSince(max(w.series.capturedAtFirst, others.capturedAt)) < confirmTime+time.Second
	switch {
	case persists && unconfirmed:
		return HighPriority
	case persists && r.awaitsLateFailure(w, now):
		return HighPriority
	case persists && r.mayHaveRecovered(w, now):
		return HighPriority
	case unconfirmed && r.unchecked(w):
		return LowPriority
	}
	return NoPriority
}

// unchecked reports whether the capture has yet to look for a success after a way's last failure.
func (r *Record) unchecked(w *Way) bool { return r.capturedSince(w.series.capturedAtLast) < checkTime }

// awaitsLateFailure reports whether one more failure would make a series long enough for a warning.
func (r *Record) awaitsLateFailure(w *Way, now time.Time) bool {
	due := w.series.length() < minFaultSpan && now.Sub(w.series.first) > minFaultSpan
	return due && r.capturedSince(w.series.capturedAtLast) < 2*checkTime
}

// mayHaveRecovered reports whether a way's failures have stopped while the capture was off. Only a success ends a warning.
func (r *Record) mayHaveRecovered(w *Way, now time.Time) bool {
	return r.unchecked(w) && now.Sub(w.series.last) > 2*checkTime
}
