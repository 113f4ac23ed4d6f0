package throttle

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

// line is the path to node 2, with a queue of a second. Each step is one probe, and half a second.
type line struct {
	Controller
	reading  Reading
	capacity uint64 // bytes a second
	others   uint64 // bytes a second to other nodes
	queued   uint64
	overdue  int

	longest int    // run of overdue probes
	carried uint64 // bytes
	counted int    // steps in which the path had a class
}

func (l *line) run(steps int, demand uint64, lost func() bool) {
	for range steps {
		sent, use := demand, Usage{}
		if rate := l.Rates()[2]; rate > 0 {
			sent, use = min(demand, rate), l.reading.Usage[2]
			use.Bytes, use.Waiting = use.Bytes+sent/2, demand > rate
			l.counted++
		}
		passed := min(l.queued+sent/2, l.capacity/2)
		l.queued, l.carried = min(l.queued+sent/2-passed, l.capacity), l.carried+passed
		l.overdue++
		if l.queued < l.capacity/2 && !lost() {
			l.overdue = 0
		}
		l.longest = max(l.longest, l.overdue)
		l.reading = Reading{l.reading.At.Add(time.Second / 2), l.reading.Offered + (sent+l.others)/2, map[int]Usage{2: use}}
		l.Step(l.reading, map[int]int{2: l.overdue})
	}
}

func never() bool  { return false }
func always() bool { return true }

func TestAFloodIsLimited(t *testing.T) {
	for _, capacity := range []uint64{125_000, 1_250_000, 100_000_000} {
		for _, times := range []uint64{2, 10, 40} {
			l := line{capacity: capacity}
			l.run(200, times*capacity, never)
			if l.longest >= 8 || l.carried < 100*capacity*6/10 || !slices.Equal(l.Overloaded(), []int{2}) {
				t.Errorf("%d times %d bytes a second: %d probes in a row were overdue, the line carried %d bytes a second, overloaded are %v",
					times, capacity, l.longest, l.carried/100, l.Overloaded())
			}
			l.run(8, 0, never)
			if len(l.paths) > 0 {
				t.Errorf("%d times %d bytes a second: 4 s after the flood the limits are %v", times, capacity, l.Rates())
			}
		}
	}
}

// TestLossIsNoOverload has the loss that the mesh tolerates, on both uplinks and in both directions, for an hour.
func TestLossIsNoOverload(t *testing.T) {
	l, random := line{capacity: 10_000_000}, rand.New(rand.NewPCG(1, 2))
	const steps, demand = 7200, 1_000_000
	l.run(steps, demand, func() bool { return random.IntN(100) < 4 })
	if all := uint64(steps * demand / 2); l.carried < all*999/1000 {
		t.Errorf("%d of %d bytes passed", l.carried, all)
	}
}

func TestABlockedPathIsNoOverload(t *testing.T) {
	quiet := line{capacity: 10_000_000}
	quiet.run(100, least, always)
	if quiet.counted > 0 {
		t.Errorf("an idle tunnel had a class for %d steps", quiet.counted)
	}
	beside := line{capacity: 10_000_000, others: 1_000_000}
	beside.run(100, least, always)
	if beside.counted > 3 || beside.carried != 50*least {
		t.Errorf("a quiet path beside busy ones had a class for %d steps, and carried %d bytes", beside.counted, beside.carried)
	}
	busy := line{capacity: 10_000_000}
	busy.run(hopelessAfter, 1_000_000, always)
	if got := busy.Overloaded(); len(got) > 0 {
		t.Errorf("a limit hasn't helped, and %v are still overloaded", got)
	}
	busy.run(5, 1_000_000, never)
	if rate := busy.Rates()[2]; rate < 1_000_000 {
		t.Errorf("2.5 s after the repair the limit is %d", rate)
	}
}

// TestAUselessLimitEnds: another program fills the line's queue for an hour, so no limit brings the probes back.
func TestAUselessLimitEnds(t *testing.T) {
	const steps, demand = 7200, 1_000_000
	l := line{capacity: 10_000_000}
	l.run(steps, demand, always)
	if all := uint64(steps * demand / 2); l.carried < all*8/10 {
		t.Errorf("%d of %d bytes passed", l.carried, all)
	}
}

// TestAFloodAfterAnOutage: the flood begins while the path is blocked, and keeps its probes overdue after the repair.
func TestAFloodAfterAnOutage(t *testing.T) {
	for _, outage := range []int{hopelessAfter + 5, 1000} {
		l := line{capacity: 1_000_000}
		l.run(outage, 10_000_000, always)
		l.run(longestRest+hopelessAfter, 10_000_000, never)
		l.longest = 0
		l.run(100, 10_000_000, never)
		if l.longest >= 8 || !slices.Equal(l.Overloaded(), []int{2}) {
			t.Errorf("after an outage of %d probes, %d in a row are overdue, and overloaded are %v", outage, l.longest, l.Overloaded())
		}
	}
}
