package runner

import (
	"context"
	"errors"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Leases gets the leases of single writers from the managers.
type Leases interface {
	// Acquire tries once to get the lease of a task that is about to start.
	Acquire(ctx context.Context, task string, l spec.Lease) error
	// Wake says that Tasks.Writers has a new task.
	Wake()
}

const (
	leaseRetry = 250 * time.Millisecond
	leaseQuiet = time.Second // a shorter wait for a lease isn't reported
)

// Writers returns the leases of the single writers that run or are being started, by task.
func (m *Tasks) Writers() map[string]spec.Lease {
	m.mu.Lock()
	defer m.mu.Unlock()
	out := map[string]spec.Lease{}
	for id, r := range m.runners {
		if r.task.Spec.SingleWriter && (m.leased[id] || r.program.Running) {
			out[id] = r.task.Spec.Lease()
		}
	}
	return out
}

// awaitLease waits until a single writer may start. The assignment doesn't say so: it may be an old one from the disk.
func (r *runner) awaitLease(ctx context.Context, t spec.Task) error {
	if !t.Spec.SingleWriter {
		return nil
	}
	for since, said := time.Now(), false; ; r.waitUnless(ctx, leaseRetry) {
		if ctx.Err() != nil || r.cancelled() {
			return errNotStarted
		}
		if st, err := r.programState(ctx); err == nil && st.State == runtime.Exited {
			return errors.New(cause.Text(endCause(st)))
		}
		err := r.cfg.Leases.Acquire(ctx, t.ID, t.Spec.Lease())
		switch {
		case err == nil:
			r.setLeased(true)
			return nil
		case errors.Is(err, runtime.ErrLeaseOver):
			return cause.Wrap(cause.New(cause.LeaseOver), err)
		case !said && time.Since(since) > leaseQuiet:
			r.state(spec.TaskPreparing, cause.Otherf("waiting for the managers to give this single writer its lease: %v", err))
			said = true
		}
	}
}

// setLeased has the lease renewed while the program starts, which may take longer than a lease lasts.
func (r *runner) setLeased(leased bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if delete(r.leased, r.id); leased {
		r.leased[r.id], r.witness = true, true
		r.cfg.Leases.Wake()
	}
}
