// Package sleep is a time.Sleep that ends with a context.
package sleep

import (
	"context"
	"time"
)

// For waits for d, or until ctx ends, and tells whether ctx still goes on.
func For(ctx context.Context, d time.Duration) bool {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
		return false
	case <-t.C:
		return true
	}
}

// Behind lets other work go first, and tells whether ctx still goes on. It waits a millisecond if
// the processors are idle, and longer the busier they are, up to about most. A loop that calls it
// does its work in fewer, larger steps under load.
func Behind(ctx context.Context, most time.Duration) bool {
	const slack, times = 3 * time.Millisecond, 3
	began := time.Now()
	if !For(ctx, time.Millisecond) {
		return false
	}
	late := time.Since(began) - slack
	return late <= 0 || For(ctx, min(times*late, most))
}
