package process

import (
	"testing"
	"time"
)

// TestBacklog has a sender that never slows down, before a line of some rate. Packets must not wait for long, and the line
// must stay full.
func TestBacklog(t *testing.T) {
	const trip, step, size = 30 * time.Millisecond, time.Millisecond, 1400
	for _, rate := range []uint64{250_000, 1_250_000, 125_000_000} { // bytes a second
		var b backlog
		var sent []uint64 // by the end of each step
		var now time.Time
		var left, halfway uint64
		read := func() (progress, time.Time, bool) {
			return progress{sent[max(len(sent)-1-int(trip/step), 0)], trip}, now, true
		}
		const steps = 10_000
		for i := range steps {
			now, left = now.Add(step), min(left+rate/1000, b.taken)
			sent = append(sent, left)
			for range 2*rate/1000/size + 1 {
				b.admit(size, read)
			}
			if i == steps/2 {
				halfway = left
			}
			if wait := float64(b.taken-left) / float64(rate); i > steps/2 && wait > 0.3 {
				t.Fatalf("%d bytes a second: a packet waits %.2f s", rate, wait)
			}
		}
		if got := (left - halfway) / 5; got < rate*95/100 {
			t.Errorf("%d bytes a second: the line carried %d", rate, got)
		}
		if !b.admit(500, read) {
			t.Errorf("%d bytes a second: a report didn't get through", rate)
		}
	}
}
