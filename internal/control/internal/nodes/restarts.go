package nodes

import (
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// keepRestarts keeps the news that a node restarts a task which was still starting. The state drops a step back from
// starting to preparing as an outdated report, and the reason for the restart with it. So such a task stays starting,
// and gets the new message.
func keepRestarts(st *state.State, c *state.ReportTasks) {
	for id, now := range c.Tasks {
		if now.State != spec.TaskPreparing || now.Cause.Arg(cause.Restart) == "" {
			continue
		}
		t, _ := st.TaskByID(id)
		if was := t.Status; was.State == spec.TaskStarting && was.Run == now.Run && was.At <= now.At {
			now.State = spec.TaskStarting
			c.Tasks[id] = now
		}
	}
}
