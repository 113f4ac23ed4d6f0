package runner

import (
	"context"

	"github.com/shoalnet/shoal/spec"
)

// awaitGoAhead waits until the managers have stored that the task starts, if it has to ask first. It returns false if the
// task is no longer wanted. The wait ends when the managers answer.
func (r *runner) awaitGoAhead(ctx context.Context) bool {
	for ctx.Err() == nil && !r.cancelled() {
		r.mu.Lock()
		asks, stored := r.task.AsksFirst, r.task.Status.State
		r.mu.Unlock()
		if !asks || stored >= spec.TaskStarting && !stored.Ended() {
			return true
		}
		select {
		case <-ctx.Done():
		case <-r.wake:
		}
	}
	return false
}
