package checks

import (
	"cmp"
	"context"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// Tasks checks the tasks of this node.
type Tasks struct {
	Faults  func() map[string]string          // what the runtime finds wrong with running tasks, by name
	Down    func() map[string]spec.TaskStatus // the tasks that should run and don't, by name
	Unheard func() bool                       // the managers don't get this node's reports
}

// Check reports the faults of running tasks. While the managers can neither list nor replace the tasks that don't
// run, it reports those, too.
func (c Tasks) Check(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	faults := c.Faults()
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		r.Add("tasks", doctor.Error("task "+name+": "+faults[name], ""))
	}
	var down map[string]spec.TaskStatus
	if c.Unheard() {
		down = c.Down()
	}
	for _, name := range slices.Sorted(maps.Keys(down)) {
		why := doctor.OneLine(cmp.Or(down[name].Message, down[name].State.String()))
		r.Add("tasks", doctor.Warn("task "+name+" doesn't run, and no manager responds: "+why,
			"if it stays down, start the managers or restore the connection to them"))
	}
	if len(faults) == 0 && len(down) == 0 {
		r.Add("tasks", doctor.OK("no problems with running tasks"))
	}
}
