package checks

import (
	"context"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/agent/internal/doctor"
)

// Tasks reports what the runtime finds wrong with running tasks. faults returns that by the tasks' names.
func Tasks(faults func() map[string]string) doctor.Check {
	return func(_ context.Context, _ *doctor.Node, r *doctor.Report) {
		if faults := faults(); len(faults) > 0 {
			for _, name := range slices.Sorted(maps.Keys(faults)) {
				r.Add("tasks", doctor.Error("task "+name+": "+faults[name], ""))
			}
		} else {
			r.Add("tasks", doctor.OK("no problems with running tasks"))
		}
	}
}
