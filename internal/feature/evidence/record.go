package evidence

import (
	"cmp"
	"maps"
	"slices"
	"time"
)

const (
	// Remembered is how long a record keeps a way after its last connection.
	Remembered = 5 * time.Minute
	// MaxWays bounds a record.
	MaxWays = 1024
)

// Record remembers what has become of connections. Its size is bounded.
type Record struct {
	ways      map[Ends]*Way
	successes map[scope]successes
	// Captured is how long the capture has run so far. Only then are successes seen.
	Captured time.Duration
}

// NewRecord returns an empty record.
func NewRecord() *Record { return &Record{ways: map[Ends]*Way{}, successes: map[scope]successes{}} }

// capturedSince returns how long the capture has run since Captured had a value.
func (r *Record) capturedSince(then time.Duration) time.Duration { return r.Captured - then }

// Add notes an outcome. was is the one that the record has got for the same connection, or the zero value.
func (r *Record) Add(e Ends, o, was Outcome) {
	w := r.way(e)
	w.touched = later(w.touched, later(o.Since, o.Tried))
	r.addSuccess(e, o, was)
	counted := was.State == Failed && w.series.failures > 0 // a longer trail may have changed the ends
	switch {
	case o.State == Failed && counted:
		r.updateFailure(w, o)
	case o.State == Failed:
		r.addFailure(w, o)
		r.updateFailure(w, o)
	case counted && was.End == EndMute: // the client has only taken its time
		w.Failed--
		w.series.failures--
	case w.Failed == 0:
		w.Last = o
	}
}

// way returns the way with some ends, and adds it if the record lacks it.
func (r *Record) way(e Ends) *Way {
	if w := r.ways[e]; w != nil {
		return w
	}
	if len(r.ways) >= MaxWays {
		r.evict()
	}
	w := &Way{Ends: e}
	r.ways[e] = w
	return w
}

// evict forgets a way. Of some random ones it takes the one with the fewest failures, so that a flood from many
// addresses displaces mostly itself.
func (r *Record) evict() {
	sample := make([]*Way, 0, 16)
	for _, w := range r.ways {
		sample = append(sample, w)
		if len(sample) == cap(sample) {
			break
		}
	}
	least := slices.MinFunc(sample, func(a, b *Way) int {
		return cmp.Or(cmp.Compare(a.series.failures, b.series.failures), a.touched.Compare(b.touched))
	})
	delete(r.ways, least.Ends)
	if len(r.successes) > 8*MaxWays {
		r.forgetSuccesses(time.Time{})
	}
}

// Expire forgets old ways.
func (r *Record) Expire(now time.Time) {
	before := len(r.ways)
	maps.DeleteFunc(r.ways, func(_ Ends, w *Way) bool { return now.Sub(w.touched) > Remembered })
	if len(r.ways) < before {
		r.forgetSuccesses(now.Add(-Remembered))
	}
}

// Ways returns all ways, in no order.
func (r *Record) Ways(now time.Time) []Summary {
	out := make([]Summary, 0, len(r.ways))
	for _, w := range r.ways {
		out = append(out, r.summarize(w, now))
	}
	return out
}
