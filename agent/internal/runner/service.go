package runner

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

// This file has what a runner takes from its task's service, as that is now.

// stopWith returns the signal and the grace period of the task's stop. A replica gets its service's period if that is
// longer, because the update that raises the period must not kill with the old one.
func (r *runner) stopWith() (signal string, grace time.Duration) {
	r.mu.Lock()
	t := r.task
	r.mu.Unlock()
	signal, grace = t.StopWith()
	chosen := t.Stopping != nil && t.Stopping.Grace != nil
	if s := r.node.Service(t.Service); s != nil && !chosen {
		grace = max(grace, s.Spec.Task.Grace())
	}
	return signal, grace
}

// getsSuccessor reports whether the managers replace the replica if it fails.
func (r *runner) getsSuccessor() bool {
	r.mu.Lock()
	id := r.task.Service
	r.mu.Unlock()
	s := r.node.Service(id)
	return s == nil || s.Spec.Restarts(spec.TaskFailed)
}
