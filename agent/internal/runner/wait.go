package runner

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
)

// told waits until the nodes that may connect to the task know what was published of it.
func (r *runner) told(ctx context.Context) error {
	r.mu.Lock()
	t := r.task
	r.mu.Unlock()
	return r.node.SettledFor(ctx, t)
}

// waitWanted waits for d, or until the task is unwanted or ctx ends, whatever has become of
// its program.
func (r *runner) waitWanted(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	woken := false
	for over := false; !over && r.unwanted() == ""; {
		select {
		case <-ctx.Done():
			over = true
		case <-t.C:
			over = true
		case <-r.wake:
			woken = true
		}
	}
	if woken {
		r.kick() // for what comes after
	}
}

// waitUnless waits for d, or until the task is unwanted or ctx ends.
func (r *runner) waitUnless(ctx context.Context, d time.Duration) {
	_ = r.whileWanted(ctx, d, func(ctx context.Context) error {
		<-ctx.Done()
		return nil
	})
}

// whileWanted runs fn for d at most, and breaks it off as soon as the task is
// unwanted or its program has ended.
func (r *runner) whileWanted(ctx context.Context, d time.Duration, fn func(context.Context) error) error {
	return r.during(ctx, d, func() bool { return r.unwanted() == "" }, fn)
}

// whileRuns runs fn for d at most, and breaks it off as soon as the task's program
// has ended.
func (r *runner) whileRuns(ctx context.Context, d time.Duration, fn func(context.Context) error) error {
	return r.during(ctx, d, func() bool { return true }, fn)
}

// during runs fn for d at most, and breaks it off as soon as on is false or the
// task's program has ended.
func (r *runner) during(ctx context.Context, d time.Duration, on func() bool, fn func(context.Context) error) error {
	ctx, cancel := context.WithTimeout(ctx, d)
	defer cancel()
	done := make(chan error, 1)
	go func() { done <- fn(ctx) }() // ends with ctx; waited for below
	woken := false
	for {
		if st, err := r.programState(ctx); !on() || err == nil && st.State == runtime.Exited {
			cancel()
		}
		select {
		case err := <-done:
			if woken {
				r.kick() // for what comes after
			}
			return err
		case <-r.wake:
			woken = true
		}
	}
}
