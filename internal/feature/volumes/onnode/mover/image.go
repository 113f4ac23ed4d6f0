package mover

import (
	"context"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// getImage gets the image of a task that has no node yet, while the task that it replaces still runs. As for a task,
// a pull ends when it stalls, and may take as long as a slow line needs.
func (m *Mover) getImage(ctx context.Context, j *job, task string, all []*shoalv1.SyncVolumesResponse_Image) {
	i := all[slices.IndexFunc(all, func(i *shoalv1.SyncVolumesResponse_Image) bool { return i.GetMove() == task })]
	switch err := m.cfg.Pull(ctx, spec.Container{Image: i.GetName(), Pull: i.GetPull(), RegistryAuth: i.GetRegistryAuth()}); {
	case ctx.Err() != nil: // the managers no longer want it, or the next agent goes on
	case err != nil:
		m.report(j, state.StepFailed, err)
	default:
		m.report(j, state.StepCopied, nil)
	}
}
