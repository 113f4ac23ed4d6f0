package evidence

import (
	"fmt"
	"maps"
	"testing"
	"time"
)

func TestFaults(t *testing.T) {
	const one, other, task = "203.0.113.9", "203.0.113.10", "10.0.1.9"
	toTask := func(s *stage, port int) *call {
		return s.call(task, fmt.Sprint("10.0.1.3:", port), fmt.Sprint("10.0.1.3:", port))
	}
	otherPort := func(s *stage, client string) *call { return s.call(client, "192.0.2.1:8081", "10.0.1.3:80") }
	for name, tc := range map[string]struct {
		round func(s *stage, n int) // one each second
		want  int
	}{
		"all work":                   {func(s *stage, _ int) { s.visit(one).succeed() }, 0},
		"all are dropped":            {func(s *stage, _ int) { s.visit(one).ban() }, 1},
		"ever new clients":           {func(s *stage, n int) { s.visit(fmt.Sprint("203.0.113.", n+1)).ban() }, 1},
		"all stall":                  {func(s *stage, _ int) { s.visit(one).stall() }, 1},
		"all stall, and checks pass": {func(s *stage, _ int) { s.visit(one).stall().visit(other).open() }, 1},
		"some stall":                 {func(s *stage, _ int) { s.visit(one).stall().visit(one).succeed() }, 0},
		"a ban beside a success":     {func(s *stage, _ int) { s.visit(one).ban().visit(other).succeed() }, 0},
		"a ban at a lonely port":     {func(s *stage, _ int) { otherPort(s, one).ban().visit(other).succeed() }, 0},
		"one port is closed to all":  {func(s *stage, _ int) { otherPort(s, one).ban().visit(one).succeed().visit(other).succeed() }, 1},
		"one replica of two":         {func(s *stage, _ int) { s.visit(one).syn().call(one, "192.0.2.1:8080", "10.0.1.4:80").succeed() }, 1},
		"a wrong port":               {func(s *stage, _ int) { toTask(s, 81).refuse() }, 1},
		"a scan of a task":           {func(s *stage, n int) { toTask(s, 81+n%5).refuse() }, 0},
		"a scan from outside":        {func(s *stage, _ int) { s.visit(one).send(Bare, SYN, 0, 0, 0).answer() }, 0},
		"a port of the host":         {func(s *stage, _ int) { s.call(one, "192.0.2.1:22", "192.0.2.1:22").ban() }, 0},
		"network policy":             {func(s *stage, _ int) { toTask(s, 80).drop(network, firewall).syn() }, 0},
		"traces":                     {func(s *stage, _ int) { toTask(s, 80).send(Tagged, SYN, 0, 0, 0) }, 0},
		"a scan that was once answered": {func(s *stage, n int) {
			if n == 0 {
				toTask(s, 81).syn().answer().send(0, RST, 1, 0, 0)
				toTask(s, 82).open().send(0, RST|ACK, 1, 1, 0)
				return
			}
			toTask(s, 81+n%5).refuse()
		}, 0},
		"a port in use fails beside a scan": {func(s *stage, n int) {
			if n == 0 {
				toTask(s, 81).succeed()
			}
			toTask(s, 81).refuse()
			toTask(s, 82+n%5).refuse()
		}, 1},
		"a busy node sees only the ban": {func(s *stage, _ int) {
			s.busy = s.CapturePriority(s.now) != HighPriority
			s.visit(one).ban().visit(other).succeed()
		}, 0},
		"a busy node drops all": {func(s *stage, _ int) {
			s.busy = s.CapturePriority(s.now) != HighPriority
			s.visit(one).ban()
		}, 1},
	} {
		s := newStage()
		for n, start := 0, s.now; n < 120; n++ {
			tc.round(s, n)
			s.wait(time.Second)
			got, passed := len(s.Faults(s.Scene, s.now)), s.now.Sub(start)
			tooEarly := passed < BrokenAfter && got != 0
			if tooEarly || passed > BrokenAfter+2*time.Second && got != tc.want {
				t.Errorf("%s: %d faults after %s, want %d from %s on", name, got, passed, tc.want, BrokenAfter)
				break
			}
		}
		s.busy = false
		toTask(s, 81).succeed().visit(one).succeed()
		otherPort(s, one).succeed().pause(time.Second)
		if got := s.Faults(s.Scene, s.now); got != nil {
			t.Errorf("%s: a fault is left after a success: %+v", name, got[0].Ways[0].Ends)
		}
	}
}

func TestFloodIsBounded(t *testing.T) {
	s := newStage()
	for n := range 12_000 {
		if c := s.visit(fmt.Sprintf("198.18.%d.%d", n>>8, n&255)); n%2 == 0 {
			c.ban()
		} else {
			c.succeed()
		}
		if n%300 == 0 {
			s.call("10.0.1.9", "10.0.1.3:81", "10.0.1.3:81").refuse().pause(time.Second)
		}
	}
	s.wait(time.Second)
	sightings := 0
	for _, c := range s.Tracker.conns {
		sightings += c.size
	}
	if len(s.ways) > MaxWays || len(s.successes) > 9*MaxWays || sightings > MaxSightings {
		t.Errorf("%d ways, %d successes and %d sightings", len(s.ways), len(s.successes), sightings)
	}
	if got := s.Faults(s.Scene, s.now); len(got) != 1 || got[0].Ways[0].Ends.Source != "client" {
		t.Errorf("%d faults, want that of the task", len(got))
	}
	s.wait(Remembered + time.Second)
	s.Expire(s.now)
	if n := len(s.ways) + len(s.successes) + len(s.Tracker.conns); n > 0 {
		t.Errorf("%d entries are never forgotten", n)
	}
}

// TestBanBesideAScan: a scan has displaced the way that works, and an old way expires.
func TestBanBesideAScan(t *testing.T) {
	s := newStage()
	s.visit("203.0.113.1").ban().pause(Remembered - 35*time.Second)
	for range 40 {
		s.visit("203.0.113.66").ban().pause(time.Second)
	}
	s.call("203.0.113.9", "192.0.2.1:8081", "10.0.1.3:80").succeed().pause(time.Second)
	maps.DeleteFunc(s.ways, func(_ Ends, w *Way) bool { return w.Failed == 0 })
	s.Expire(s.now)
	if faults := s.Faults(s.Scene, s.now); faults != nil {
		t.Errorf("a warning of %+v", faults[0].Ways[0].Ends)
	}
}
