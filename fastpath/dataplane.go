package fastpath

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/reconcile"
)

// Dataplane installs the program in a kernel, or pretends to.
//
// Observe reports each network of want, and looks at no other. Apply takes the operations that
// [Diff] returns, and is idempotent. Both are called from one goroutine at a time.
type Dataplane interface {
	Observe(ctx context.Context, want State) (State, error)
	Apply(ctx context.Context, op reconcile.Op) error
}

// Target is a Dataplane with [Diff] as a reconcile.Target.
type Target struct{ Dataplane }

var (
	_ reconcile.Target[State, State] = Target{}
	_ reconcile.Comparer[State]      = Target{}
)

// Same implements reconcile.Comparer.
func (Target) Same(a, b State) bool {
	return a.Underlay == b.Underlay && slices.Equal(a.Networks, b.Networks)
}

// Diff implements reconcile.Target.
func (Target) Diff(want, have State, _ time.Time) ([]reconcile.Op, time.Time) {
	return Diff(want, have), time.Time{}
}
