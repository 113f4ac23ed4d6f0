package runner

import (
	"context"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/wake"
	"github.com/shoalnet/shoal/spec"
)

// An attached container runs as soon as it is wired, because its runtime starts the program only
// then. As the backend of a service (spec.Attachment.Service) it gets connections while it listens.

// backendInterval is the time between looks at a backend's sockets. No shim reports the end of its
// program, so that is shorter than for a replica.
const backendInterval = 100 * time.Millisecond

// backendState is what is known of an attached container's sockets.
type backendState struct {
	wake chan struct{} // size 1: it may have become a backend

	listens, listened bool // guarded by Tasks.mu

	looking sync.Mutex
	ports   held // guarded by looking
}

// heedBackend takes up what the managers say of an attached container, and reports whether its
// endpoints change. Tasks.mu is held.
func (r *runner) heedBackend(t spec.Task) bool {
	if !t.Spec.Owner.Foreign() {
		return false
	}
	changed := r.task.Unready != t.Unready || r.task.Project() != t.Project()
	r.task.Unready, r.task.Spec.DNS, r.task.Spec.Labels = t.Unready, t.Spec.DNS, t.Spec.Labels
	if t.IsBackend() {
		wake.Up(r.backend.wake)
	} else {
		r.backend.listens = false // nobody looks from now on
	}
	return changed
}

// backendEndpoint returns the state of a backend's endpoints, and the reason unless they are
// active. Tasks.mu is held.
func (r *runner) backendEndpoint() (state spec.EndpointState, why spec.Cause) {
	switch {
	case r.task.Unready != "" && r.backend.listened:
		return spec.EndpointDraining, cause.Progressf("%s: takes no new connections", r.task.Unready)
	case r.backend.listens:
		return spec.EndpointActive, noCause
	case r.backend.listened:
		return spec.EndpointDraining, notListening
	}
	return spec.EndpointIdle, cause.New(cause.Idle)
}

// lookAtBackend publishes whether a backend listens. It returns false if the task is no backend.
func (r *runner) lookAtBackend(ctx context.Context) bool {
	b := &r.backend
	b.looking.Lock()
	defer b.looking.Unlock()
	r.mu.Lock()
	is, was, adopting := r.task.IsBackend(), b.listens, r.adopting
	r.mu.Unlock()
	if !is {
		return false
	}
	up, err := r.rt.Listening(ctx, r.id, false)
	if err != nil {
		return true // unknown, so nothing changes
	}
	b.ports.all = adopting
	if now := b.ports.look(up.Maybe, time.Now()) || up.Serves > 0; now != was {
		r.set(func() { b.listens, b.listened = now, b.listened || now })
		r.kick()
	}
	return true
}

// watchBackend follows an attached container's sockets whenever it is a backend, until ctx ends.
func (r *runner) watchBackend(ctx context.Context) {
	for {
		var next <-chan time.Time
		if r.lookAtBackend(ctx) {
			next = time.After(backendInterval)
		}
		select {
		case <-ctx.Done():
			return
		case <-r.backend.wake:
		case <-next:
		}
	}
}
