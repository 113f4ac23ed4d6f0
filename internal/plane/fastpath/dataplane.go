package fastpath

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// Dataplane installs the program in a kernel, or pretends to.
//
// Observe reports each network of want, and looks at no other. Apply takes the operations that
// [Diff] returns, and is idempotent. Both are called from one goroutine at a time.
type Dataplane interface {
	Observe(ctx context.Context, want State) (State, error)
	Apply(ctx context.Context, op reconcile.Op) error
}

// RuleFollower is a Dataplane that can carry networks that are Policed. Each change of their rules has to pass it.
type RuleFollower interface {
	// ChangeRules calls change, which changes the rules of a network's namespace. From then on, a client's
	// packets pass by the rules only after the new ones have accepted one. It may be called from any goroutine.
	ChangeRules(netns string, change func() error) error
}

// Reason adds to a fixed reason which parts of a Dataplane stand back at present, and why. A
// Dataplane tells that by an optional method StandsBack. d may be nil.
func Reason(d Dataplane, fixed string) string {
	s, ok := d.(interface{ StandsBack() []string })
	if !ok {
		return fixed
	}
	return strings.Join(append([]string{fixed}, s.StandsBack()...), "; ")
}

// Target is a Dataplane with [Diff] as a reconcile.Target.
type Target struct{ Dataplane }

var (
	_ reconcile.Target[State, State] = Target{}
	_ reconcile.Comparer[State]      = Target{}
)

// Same implements reconcile.Comparer.
func (Target) Same(a, b State) bool {
	return a.Underlay == b.Underlay && a.NoOffload == b.NoOffload && a.Instance == b.Instance && a.FoldPort == b.FoldPort &&
		slices.Equal(a.Networks, b.Networks)
}

// Diff implements reconcile.Target.
func (Target) Diff(want, have State, _ time.Time) ([]reconcile.Op, time.Time) {
	return Diff(want, have), time.Time{}
}
