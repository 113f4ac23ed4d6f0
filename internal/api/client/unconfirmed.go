package client

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// The managers take a task on a node that is down for ended, but its program may run on. Commands keep their status
// then, and warn.

// confirmTimeout is how long a node gets to say that it stops a task.
const confirmTimeout = 2 * time.Second

// maxConfirmed is how many tasks one stream can watch.
const maxConfirmed = 1000

// Lost reports whether a task's node went down, and hasn't said since how the task is. Its program may still run.
func Lost(t *shoalv1.Task) bool {
	return t.GetStatus().GetState() == spec.TaskLost.String() && !t.GetStatus().GetReleased()
}

// Unconfirmed returns a warning for each node that hasn't confirmed the end of some tasks. Pass the tasks as they were
// before they were stopped or removed. It waits up to 2 s for nodes that the managers don't take for down yet.
func (c *Client) Unconfirmed(ctx context.Context, tasks []*shoalv1.Task) []*shoalv1.NodeFault {
	unaware := func(t *shoalv1.Task) bool {
		return t.GetNode() != "" && t.GetSpec().GetOwner() == nil && !Ended(t) && t.GetStatus().GetState() != spec.TaskStopping.String()
	}
	req, silent := &shoalv1.WatchRequest{}, map[string]bool{} // one task speaks for its node
	for _, t := range tasks {
		if unaware(t) && !silent[t.GetNode()] && len(req.Tasks) < maxConfirmed {
			req.Tasks, silent[t.GetNode()] = append(req.Tasks, t.GetId()), true
		}
	}
	wait, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	watch := c.Watch(req)
	defer watch.Close()
	for len(silent) > 0 {
		now, err := watch.Next(wait)
		if err != nil {
			break
		}
		clear(silent)
		for _, t := range now.GetTasks() {
			if unaware(t) || Lost(t) {
				silent[t.GetNode()] = true
			}
		}
	}
	tasks = slices.DeleteFunc(slices.Clone(tasks), func(t *shoalv1.Task) bool { return !Lost(t) && !(unaware(t) && silent[t.GetNode()]) })
	var names Names
	if slices.ContainsFunc(tasks, unaware) {
		ask, cancel := context.WithTimeout(ctx, confirmTimeout)
		defer cancel()
		_, names, _ = c.Nodes(ask) // without names, the warnings have IDs
	}
	return mayStillRun(tasks, names)
}

// mayStillRun returns a warning for each node of some tasks. names may be nil.
func mayStillRun(tasks []*shoalv1.Task, names Names) (out []*shoalv1.NodeFault) {
	byNode := map[string][]string{}
	for _, t := range tasks {
		node := cmp.Or(names[t.GetNode()], lostWith(t), t.GetNode())
		byNode[node] = append(byNode[node], t.GetName())
	}
	for _, node := range slices.Sorted(maps.Keys(byNode)) {
		out = append(out, &shoalv1.NodeFault{Node: node, Message: fmt.Sprintf(
			"the node has not confirmed the end of %s, which may run on until the node is back", spec.Few(byNode[node]))})
	}
	return out
}

// leftBehind returns warnings of replicas that a service has replaced or removed while their nodes were away, and of
// nodes that haven't confirmed its last change.
func leftBehind(s *shoalv1.Service, tasks []*shoalv1.Task) []*shoalv1.NodeFault {
	out := mayStillRun(slices.DeleteFunc(slices.Clone(tasks), func(t *shoalv1.Task) bool {
		return !Lost(t) || t.GetSpec().GetOwner() != nil || t.GetCanary() && ActiveCanary(s) != nil && t.GetDesired() == spec.DesiredRunning ||
			Current(s, t) && t.GetDesired() != spec.DesiredRemove
	}), nil)
	for _, node := range s.GetBehind() {
		out = append(out, &shoalv1.NodeFault{Node: node, Message: "the node has not confirmed the change of service " + s.GetSpec().GetName()})
	}
	return out
}

// absences are the replicas whose nodes have time to return (--replace-after).
type absences struct {
	// before has the IDs of those at the first look; nil: there was none. The pointer keeps a Tracker comparable.
	before *map[string]bool
}

// excused returns the replicas that were absent before the command, and still are. The command doesn't wait for them.
func (a *absences) excused(tasks []*shoalv1.Task) (out []*shoalv1.Task) {
	first := a.before == nil
	if first {
		a.before = &map[string]bool{}
	}
	before := *a.before
	for _, t := range tasks {
		if Lost(t) && t.GetHeld() != "" && (first || before[t.GetId()]) {
			before[t.GetId()], out = true, append(out, t)
		}
	}
	return out
}
