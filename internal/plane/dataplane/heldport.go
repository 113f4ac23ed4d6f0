package dataplane

import (
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
)

// HeldPort returns an error if another program has a port that a task publishes on this node.
func (d *Dataplane) HeldPort(task string) error {
	for _, o := range d.Ingress.Failed() {
		own := o.Owner.Kind == objects.Task && o.Owner.ID == task
		if own && o.Failure != nil && cause.In(o.Failure.Err).Code == cause.PortHeld {
			return o.Failure.Err
		}
	}
	return nil
}
