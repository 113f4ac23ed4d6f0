package checks

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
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
// run, it reports those, too. Otherwise it reports only the tasks that this node keeps restarting.
func (c Tasks) Check(_ context.Context, _ *doctor.Node, r *doctor.Report) {
	faults := c.Faults()
	for _, name := range slices.Sorted(maps.Keys(faults)) {
		r.Add("tasks", doctor.Error("task "+name+": "+faults[name], ""))
	}
	down, unheard := c.Down(), c.Unheard()
	named := len(faults) > 0
	for _, name := range slices.Sorted(maps.Keys(down)) {
		why := doctor.OneLine(cmp.Or(down[name].Message, down[name].State.String()))
		switch {
		case unheard:
			r.Add("tasks", doctor.Warn("task "+name+" doesn't run, and no manager responds: "+why,
				"if it stays down, start the managers or restore the connection to them"))
		case keepsFailing(down[name].Cause):
			r.Add("tasks", doctor.Warn("task "+name+" keeps failing: "+why, "see 'shoal logs "+name+"'"))
		default:
			continue
		}
		named = true
	}
	if !named {
		r.Add("tasks", doctor.OK("no problems with running tasks"))
	}
}

// loopDelay is the delay of a restart after several failures in a row.
const loopDelay = 3 * time.Second

// keepsFailing reports whether a task waits for a restart after several failures in a row.
func keepsFailing(why spec.Cause) bool {
	delay, err := time.ParseDuration(why.Arg(cause.Delay))
	return err == nil && delay >= loopDelay && why.Arg(cause.ExitCode) != "0"
}
