package problems

import (
	"strings"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// ShortName is a replica's name without what tells apart those that were there before it.
func ShortName(t *shoalv1.Task) string {
	if t.Service != "" {
		return strings.TrimSuffix(t.Name, "."+t.Id)
	}
	return t.Name
}

// ReplicaName is ShortName, but a replica of a global service has its node's name, not its ID: tick@node2.
func ReplicaName(t *shoalv1.Task, nodes client.Names) string {
	name := ShortName(t)
	if i := strings.LastIndex(name, "."); i >= 0 && t.Service != "" && nodes[name[i+1:]] != "" {
		return name[:i] + "@" + nodes[name[i+1:]]
	}
	return name
}

// Place is where a replica belongs: replicated services have slots, global ones nodes.
type Place struct {
	slot int32
	node string
}

// PlaceOf returns the place of a replica.
func PlaceOf(t *shoalv1.Task) Place {
	if t.Slot != 0 {
		return Place{slot: t.Slot}
	}
	return Place{node: t.Node}
}

func inState(t *shoalv1.Task, state spec.TaskState) bool {
	return t.GetStatus().GetState() == state.String()
}

func crashed(t *shoalv1.Task) bool {
	return inState(t, spec.TaskFailed) || inState(t, spec.TaskRejected)
}

// Wanted reports whether a task is meant to run, and has not ended.
func Wanted(t *shoalv1.Task) bool { return t.Desired == spec.DesiredRunning && !client.Ended(t) }

// Deaf reports whether a task runs, but has closed the ports that it listened on.
func Deaf(t *shoalv1.Task) bool {
	return inState(t, spec.TaskRunning) && causeof.Task(t).Code == cause.NotListening
}
