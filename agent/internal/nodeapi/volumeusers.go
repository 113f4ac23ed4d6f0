package nodeapi

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// volumeBlockers returns VolumeUsers for a removal or an import. If replicas use the volume, it fails with the way to stop
// them: their services would replace a task that is removed.
func (a *Server) volumeBlockers(name string, running bool) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		users, err := a.VolumeUsers(ctx, name, running)
		if err != nil || len(users) == 0 || a.cfg.Tasks == nil {
			return users, err
		}
		var zeros, global []string
		for id := range a.cfg.Tasks.Statuses() {
			t, _, ok := a.cfg.Tasks.Find(id)
			switch service := t.ServiceName(); {
			case !ok || service == "" || t.Desired != spec.DesiredRunning || !slices.Contains(users, t.Name):
			case strings.HasPrefix(t.Name, service+"."+t.Node+"."):
				global = append(global, service)
			default:
				zeros = append(zeros, service+"=0")
			}
		}
		slices.Sort(zeros)
		slices.Sort(global)
		var steps []string
		if len(zeros) > 0 {
			steps = append(steps, "stop its services with "+advice.StopUsers.For(strings.Join(slices.Compact(zeros), " ")))
		}
		if len(global) > 0 {
			steps = append(steps, "take service "+spec.Few(global)+" off this node")
		}
		if len(steps) == 0 {
			return users, nil
		}
		return nil, fmt.Errorf("volume %s %w by task %s: first %s", name, volume.ErrInUse, strings.Join(users, ", "), strings.Join(steps, ", and "))
	}
}
