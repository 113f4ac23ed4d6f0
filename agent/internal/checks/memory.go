package checks

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/docker/go-units"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Memory checks whether the kernel has killed processes of this node's tasks. A task that survives this has no exit
// status that would tell.
type Memory struct {
	Statuses func() map[string]spec.TaskStatus // by the tasks' IDs
	Find     func(id string) (spec.Task, spec.TaskStatus, bool)
	Usage    func(ctx context.Context, id string) (runtime.Usage, error)
}

// Check warns of each running task that has lost processes for lack of memory.
func (c Memory) Check(ctx context.Context, _ *doctor.Node, r *doctor.Report) {
	for _, id := range slices.Sorted(maps.Keys(c.Statuses())) {
		t, st, found := c.Find(id)
		if !found || st.State != spec.TaskStarting && st.State != spec.TaskRunning {
			continue
		}
		u, err := c.Usage(ctx, id)
		if err != nil || u.OOMKills == 0 {
			continue
		}
		why, hint := "the node had none left", "free memory on the node, or give its tasks limits"
		if u.MemoryLimit > 0 {
			why, hint = "its limit is "+units.BytesSize(float64(u.MemoryLimit)), "raise the limit, or make the program use less"
		}
		r.Add("memory", doctor.Warn(fmt.Sprintf("task %s runs on, but the kernel has killed %d of its processes for lack of memory: %s",
			t.Name, u.OOMKills, why), hint+"; this warning ends when the task is restarted or replaced"))
	}
}
