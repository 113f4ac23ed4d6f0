package control

import (
	"testing"
	"time"
)

// TestFruitlessSearchesSlowDown, however many calls wait, and start anew after a leader was found.
func TestFruitlessSearchesSlowDown(t *testing.T) {
	var s fruitless
	now, managers := time.Now(), []string{"a", "b"}
	searches := func(d time.Duration) (n int) {
		for end := now.Add(d); now.Before(end); now = now.Add(time.Millisecond) {
			if silent, ok := s.recent(now, managers); !ok {
				n++
				s.note(now, "", managers, managers[:1])
			} else if len(silent) != 1 {
				t.Fatalf("unreachable managers: %v", silent)
			}
		}
		return n
	}
	for range 2 {
		searches(time.Second)
		if n := searches(time.Second); n < 10 {
			t.Errorf("%d searches in the second second, want one every %s or more", n, leaderRetry)
		}
		searches(10 * time.Second)
		if n := searches(10 * time.Second); n != 20 {
			t.Errorf("%d searches in 10 s of a long outage, want 20", n)
		}
		s.note(now, "leader", managers, nil)
	}
}
