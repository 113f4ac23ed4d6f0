package checks

import (
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

// failingAttempt is the attempt from which a successor counts as failing.
const failingAttempt = 3

// drainFindings names the replicas that stay on drained nodes. The check of volumes names those with data.
func drainFindings(o *doctor.Cluster) (out []doctor.Finding) {
	drained := map[string]string{} // names by ID
	for _, n := range o.Nodes {
		if n.GetAvailability() == spec.AvailabilityDrain {
			drained[n.GetId()] = n.GetName()
		}
	}
	left := map[replica]*shoalv1.Task{}
	for _, t := range o.Tasks {
		if t.GetService() != "" && drained[t.GetNode()] != "" && !client.Ended(t) {
			left[replica{t.GetService(), int(t.GetSlot())}] = t
		}
	}
	for _, next := range o.Tasks {
		old := left[replica{next.GetService(), int(next.GetSlot())}]
		if old == nil || old == next || next.GetDesired() != spec.DesiredRunning {
			continue
		}
		node := drained[old.GetNode()]
		text := fmt.Sprintf("%s keeps running on %s, which is drained: ", old.GetName(), node)
		switch why, choices, _ := client.Unplaced(next); {
		case causeof.Task(next).Code == cause.NoNode:
			out = append(out, doctor.Warn(text+why, choices))
		case causeof.Task(next).Code == cause.NoImage || client.Ended(next) || next.GetAttempt() >= failingAttempt:
			out = append(out, doctor.Warn(text+"its successor can't run: "+client.Reason(next),
				"remove the cause, or end the drain with "+advice.EndDrain.For(node)))
		}
	}
	return out
}
