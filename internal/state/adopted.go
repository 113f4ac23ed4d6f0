package state

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// Adopted is the past of a container that its node had before it joined.
type Adopted struct {
	Run    int             `json:"run,omitempty" level:"16"`
	Status spec.TaskStatus `json:"status,omitzero" level:"16"` // it counts if the container has ended
	// Loose are the networks on which it keeps addresses that nobody had asked for.
	Loose []string `json:"loose,omitempty" level:"16"`
}

// apply gives a new task its past.
func (a *Adopted) apply(t *task) {
	if a == nil {
		return
	}
	t.Run = max(a.Run, 0)
	if t.Status.Run = t.Run; t.Status.State.Ended() && a.Status.State.Ended() {
		t.Status.State, t.Status.ExitCode, t.Status.At = a.Status.State, a.Status.ExitCode, a.Status.At
		t.explain(levels.V0_4, cause.Bounded(a.Status.Cause))
	}
	for i, at := range t.Attachments {
		t.Attachments[i].Fixed = at.Fixed && !slices.Contains(a.Loose, at.Network)
	}
}
