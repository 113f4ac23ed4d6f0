package dns

import (
	"context"
	"slices"
	"sync"
	"testing"
	"time"
)

// allFree fails unless every turn is free, and no task is remembered.
func allFree(t *testing.T, tu *turns) {
	t.Helper()
	if tu.used() != 0 || tu.ring.Len() != 0 || len(tu.of) != 0 {
		t.Errorf("left: %d in use, %d in the ring, %d known", tu.used(), tu.ring.Len(), len(tu.of))
	}
}

// TestTurns: of two tasks that wait each has every second turn, however many the one has
// waiting, and who came first of one task is first.
func TestTurns(t *testing.T) {
	tu := newTurns(1, 1)
	a, b := new(asking), new(asking)
	held := tu.claim(a)
	a1, a2, a3, a4, b1, b2 := tu.claim(a), tu.claim(a), tu.claim(a), tu.claim(a), tu.claim(b), tu.claim(b)
	want := []*turn{a1, b1, a2, b2, a3, a4}
	for i, next := range want {
		held.release()
		held.release() // changes nothing
		if !next.ready() || slices.ContainsFunc(want[i+1:], (*turn).ready) {
			t.Fatalf("turn %d went to the wrong claim", i)
		}
		held = next
	}
	held.release()
	allFree(t, tu)
}

// TestTurnsAreLeftForOthers: tasks that take all they can get leave some for the next.
func TestTurnsAreLeftForOthers(t *testing.T) {
	tu := newTurns(maxForwards, taskForwards)
	var held []*turn
	for i := range 8 {
		who, before := new(asking), len(held)
		for w := tu.try(who); w != nil; w = tu.try(who) {
			held = append(held, w)
		}
		if got := len(held) - before; got == 0 || i == 0 && got != taskForwards {
			t.Errorf("task %d got %d turns", i, got)
		}
	}
	for _, w := range held {
		w.release()
	}
	allFree(t, tu)
}

// TestTurnsOfThoseWhoLeave are others': none is lost, none is there twice.
func TestTurnsOfThoseWhoLeave(t *testing.T) {
	tu := newTurns(2, 2)
	var wg sync.WaitGroup
	var mu sync.Mutex
	at, most := 0, 0
	for i := range 8 {
		who := new(asking)
		for j := range 50 {
			wg.Go(func() {
				ctx, cancel := context.WithTimeout(t.Context(), time.Duration((i*50+j)%7)*time.Millisecond)
				defer cancel()
				w := tu.take(ctx, who)
				if w == nil {
					return
				}
				mu.Lock()
				at++
				most = max(most, at)
				mu.Unlock()
				time.Sleep(100 * time.Microsecond)
				mu.Lock()
				at--
				mu.Unlock()
				w.release()
			})
		}
	}
	wg.Wait()
	if most > 2 {
		t.Errorf("%d at once, want 2", most)
	}
	allFree(t, tu)
}
