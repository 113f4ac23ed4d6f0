package multicast

import (
	"context"
	"fmt"
	"net/netip"
	"reflect"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Kernel reads and changes a node's kernel.
type Kernel interface {
	// Fault says how a network's namespace differs from what is wanted, or returns "". So it does while the
	// namespace is absent.
	Fault(want Network) (string, error)
	// Set makes a network's namespace as wanted. Fault and Set are called from one goroutine at a time.
	Set(want Network) error
	// Joined returns the groups that a task's namespace has joined, by interface.
	Joined(netns string) (map[string][]netip.Addr, error)
}

// Target is a Kernel as a reconcile.Target.
type Target struct{ Kernel Kernel }

// set is the one operation.
type set struct {
	want Network
	why  string
}

func (o set) Object() string { return "network " + o.want.Name + ": multicast" }

func (o set) String() string { return o.Object() + ": update (" + o.why + ")" }

// Observe implements reconcile.Target.
func (t Target) Observe(ctx context.Context, want State) (have State, err error) {
	for _, w := range want.Networks {
		if err := ctx.Err(); err != nil {
			return have, err
		}
		fault, err := t.Kernel.Fault(w)
		if err != nil {
			fault = err.Error() // Set then fails for this network alone
		}
		have.Networks = append(have.Networks, Network{Netns: w.Netns, Fault: fault})
	}
	return have, nil
}

// Diff implements reconcile.Target.
func (Target) Diff(want, have State, _ time.Time) (ops []reconcile.Op, _ time.Time) {
	faults := map[string]string{}
	for _, h := range have.Networks {
		faults[h.Netns] = h.Fault
	}
	for _, w := range want.Networks {
		if why := faults[w.Netns]; why != "" {
			ops = append(ops, set{w, why})
		}
	}
	return ops, time.Time{}
}

// Apply implements reconcile.Target.
func (t Target) Apply(_ context.Context, op reconcile.Op) error {
	o, ok := op.(set)
	if !ok {
		return fmt.Errorf("%s: unknown operation %T", op.Object(), op)
	}
	return t.Kernel.Set(o.want)
}

// Same implements reconcile.Comparer.
func (Target) Same(a, b State) bool { return reflect.DeepEqual(a, b) }
