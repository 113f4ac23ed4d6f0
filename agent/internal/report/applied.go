package report

import (
	"context"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/wake"
)

// Assigned tells Follow that there is a new assignment.
func (r *Reporter) Assigned() { wake.Up(r.assigned) }

// Follow tells the managers which assignment the kernel follows, until ctx ends: whoever changed a service waits
// for that. applied waits until the kernel follows an assignment, and fails only when ctx has ended.
func (r *Reporter) Follow(ctx context.Context, applied func(context.Context, *assignment.Assignment) error) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-r.assigned:
		}
		a := r.cfg.Assignment()
		if applied(ctx, a) != nil {
			return
		}
		r.mu.Lock()
		r.follows = a.Index
		r.mu.Unlock()
		r.Wake()
	}
}
