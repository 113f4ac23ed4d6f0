package policy

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// ErrNoNamespace means that the overlay hasn't created the network's namespace yet.
var ErrNoNamespace = errors.New("the network's namespace does not exist yet")

// Dataplane carries a State in a kernel, or pretends to.
//
// Observe reports what the tables of the networks of want have. A list that isn't as wanted is
// reported with other rules. A namespace that doesn't exist is reported as Absent. Apply is idempotent, and each operation is carried out at once or not
// at all. It fails with ErrNoNamespace if there is no namespace, except for a deletion. Both are
// called from one goroutine at a time.
type Dataplane interface {
	Observe(ctx context.Context, want State) (State, error)
	Apply(ctx context.Context, op reconcile.Op) error
}

// Target is a Dataplane with Diff as a reconcile.Target.
type Target struct{ Dataplane }

var (
	_ reconcile.Target[State, State] = Target{}
	_ reconcile.Comparer[State]      = Target{}
)

// Same implements reconcile.Comparer.
func (Target) Same(a, b State) bool {
	return a.Complete == b.Complete && slices.EqualFunc(a.Networks, b.Networks, Network.Equal)
}

// Diff implements reconcile.Target.
func (Target) Diff(want, have State, now time.Time) ([]reconcile.Op, time.Time) {
	return Diff(want, have, now)
}
