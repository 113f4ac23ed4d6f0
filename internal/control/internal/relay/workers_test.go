package relay

import (
	"testing"
	"time"
)

func TestFewWorkersAreAskedForADeadManager(t *testing.T) {
	w := Workers{Alive: func() []string { return []string{"a", "b", "c", "d", "e"} }}
	start := time.Now()
	asked := func(from, to time.Duration) (n int) {
		for at := from; at < to; at += 100 * time.Millisecond {
			n += len(w.Pick("manager", start.Add(at)))
		}
		return n
	}
	if n := asked(0, 2*time.Second); n != 4*perRound {
		t.Errorf("%d workers in the first 2 s", n)
	}
	asked(2*time.Second, time.Minute)
	if n := asked(time.Minute, 2*time.Minute); n != 6*perRound {
		t.Errorf("%d workers in the second minute", n)
	}
	if n := asked(time.Hour, time.Hour+2*time.Second); n != 4*perRound {
		t.Errorf("%d workers in the first 2 s of the next outage", n)
	}
}
