package sim

import (
	"context"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/plane/ingress/ingresstest"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/overlay"
)

// egressLinks is an overlay that shows its egress links to the plane of published ports, as a kernel does.
type egressLinks struct {
	overlay.Dataplane
	ports *ingresstest.Fake
}

func (e egressLinks) Apply(ctx context.Context, rop reconcile.Op) error {
	op, _ := rop.(overlay.Op)
	switch target := op.Target.(type) {
	case overlay.Egress:
		if op.Verb != overlay.Delete {
			e.ports.AddWay(target.Netns, target.Dev)
		}
	case overlay.Namespace:
		if op.Verb == overlay.Delete {
			e.ports.DelWay(target.Netns)
		}
	}
	return e.Dataplane.Apply(ctx, rop)
}

// Ports returns the ports that the machine publishes.
func (m *Machine) Ports() (out []ingress.Port) {
	for _, o := range m.ports.Dump().All() {
		if p, ok := o.(ingress.Port); ok {
			out = append(out, p)
		}
	}
	return out
}
