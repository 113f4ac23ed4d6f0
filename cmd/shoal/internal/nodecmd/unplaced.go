package nodecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// placementWait bounds the wait for the managers' first pass after a drain, which is usually over by then. The drain
// doesn't wait for a stop-first replica to end, although its successor gets a node only after that.
const placementWait = 3 * time.Second

// warnOfUnplaced names the replicas of a drained node that no other node can take, because their services now lack
// them. The drain has its own messages for replicas with volumes.
func warnOfUnplaced(ctx context.Context, c *cli.Env, d *drain) {
	tasks, _ := c.Tasks(ctx, &shoalv1.ListTasksRequest{Node: d.node.GetId(), All: true}) // doctor has the warnings, too
	var services []string
	for _, t := range tasks {
		if t.GetService() != "" && !slices.Contains(services, t.GetService()) {
			services = append(services, t.GetService())
		}
	}
	if len(services) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, placementWait)
	defer cancel()
	watch := c.API().Watch(&shoalv1.WatchRequest{Services: services})
	defer watch.Close()
	var warnings []string
	for undecided := true; undecided; {
		now, err := watch.Next(ctx)
		if err != nil {
			break
		}
		warnings, undecided = d.unplaced(now)
	}
	for _, w := range warnings {
		fmt.Fprintln(c.Err, "warning:", w)
	}
}

// unplaced returns a warning for each service with replicas of the node that no node fits. undecided is true while
// the managers have yet to look for a node for some replica.
func (d *drain) unplaced(now *shoalv1.WatchResponse) (warnings []string, undecided bool) {
	type slot struct {
		service string
		number  int32
	}
	var slots []slot
	here, newest := map[slot]bool{}, map[slot]*shoalv1.Task{}
	for _, t := range now.GetTasks() {
		s := slot{t.GetService(), t.GetSlot()}
		if t.GetNode() == d.node.GetId() && !here[s] {
			here[s], slots = true, append(slots, s)
		}
		if t.GetDesired() == spec.DesiredRunning && !client.Ended(t) && t.GetCreatedMs() >= newest[s].GetCreatedMs() {
			newest[s] = t
		}
	}
	for _, v := range now.GetServices() {
		name := v.GetSpec().GetName()
		told := slices.ContainsFunc(d.before.GetDrained(), func(r *shoalv1.ListVolumesResponse_Drained) bool {
			return r.GetService() == name && r.GetOutcome() != spec.DrainLeaves
		})
		if told || view.Global(v.GetSpec().GetMode()) {
			continue
		}
		var names []string
		var why string
		for _, s := range slots {
			switch t := newest[s]; {
			case s.service != v.GetId() || t == nil:
			case t.GetNode() == d.node.GetId():
				undecided = true
			case t.GetNode() == "" && causeof.Task(t).Code == cause.NoNode:
				names, why = append(names, fmt.Sprintf("%s.%d", name, s.number)), t.GetStatus().GetMessage()
			}
		}
		if len(names) > 0 {
			warnings = append(warnings, fmt.Sprintf("the drain leaves %s without a node: %s", spec.FormatNames(names), why))
		}
	}
	return warnings, undecided
}
