package dataplane

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/plane/ingress/ingresstest"
	"github.com/shoalnet/shoal/overlay"
)

// TestConcerned: a change wakes the loops that read what changed, and no other.
func TestConcerned(t *testing.T) {
	d := New(Config{Instance: "shoal", Ingress: ingresstest.NewFake()})
	for _, c := range []struct {
		changes []overlay.Change
		want    int // loops
	}{
		{nil, 0},
		{[]overlay.Change{{}}, 3}, // the host, or whatever was missed
		{[]overlay.Change{{Netns: "shoal-net-app-k3v9x2"}}, 3},
		{[]overlay.Change{{Netns: "shoal-task-web.1.k3v9x2m1p0qa"}}, 1},
		{[]overlay.Change{{Netns: "shoal-net-app-k3v9x2", Table: "shoal-vip"}}, 1},
		{[]overlay.Change{{Netns: "shoal-net-app-k3v9x2", Table: "shoal-ingress"}, {Table: "shoal-ingress"}}, 1},
		{[]overlay.Change{{Netns: "shoal-net-app-k3v9x2", Table: "shoal-overlay"}, {Netns: "shoal-net-app-k3v9x2", Table: "stranger"}, {Table: "shoal-members"}}, 1},
		{[]overlay.Change{{Netns: "shoal-task-web.1.k3v9x2m1p0qa", Table: "shoal"}, {Netns: "shoal-net-app-k3v9x2", Table: "shoal-vip"}}, 2},
	} {
		if got := len(d.concerned(c.changes)); got != c.want {
			t.Errorf("%v wakes %d loops, want %d", c.changes, got, c.want)
		}
	}
}

// TestUntilWired: a fault is given up after a while, slowness is waited for.
func TestUntilWired(t *testing.T) {
	const patience = 100 * time.Millisecond
	slow := func(until time.Time) func(context.Context) error {
		return func(ctx context.Context) error {
			if !sleep.For(ctx, time.Until(until)) {
				return ctx.Err()
			}
			return nil
		}
	}
	none := func() error { return nil }
	long := func() context.Context {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		t.Cleanup(cancel)
		return ctx
	}
	if err := untilWired(long(), patience, slow(time.Now()), none); err != nil {
		t.Errorf("at once: %v", err)
	}
	if err := untilWired(long(), patience, slow(time.Now().Add(5*patience)), none); err != nil {
		t.Errorf("after five times the patience: %v", err)
	}
	fault := errors.New("no such device")
	err := untilWired(long(), patience, slow(time.Now()), func() error { return fault })
	if !errors.Is(err, fault) {
		t.Errorf("a fault that stays: %v", err)
	}
	n := 0
	if err := untilWired(long(), patience, slow(time.Now()), func() error {
		if n++; n < 2 {
			return fault
		}
		return nil
	}); err != nil {
		t.Errorf("a fault that goes: %v", err)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
	defer cancel()
	if err := untilWired(ctx, patience, slow(time.Now().Add(time.Hour)), none); err == nil || !strings.Contains(err.Error(), "hasn't applied its latest changes") {
		t.Errorf("never: %v", err)
	}
}
