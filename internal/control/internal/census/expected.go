package census

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file tells alerts what to expect of a service. Its tasks are in the order of state.State.Tasks.

// expectsClients reports whether a service has a port or a route, or a replica that has listened.
func expectsClients(v spec.Service, tasks []spec.Task) bool {
	return len(v.Ports) > 0 || len(v.Spec.Routes) > 0 || slices.ContainsFunc(tasks, func(t spec.Task) bool {
		return t.Desired == spec.DesiredRunning && (t.Status.Listened || t.ListenWithin > 0)
	})
}

// mayRest reports whether a service's program is meant to end. A job doesn't want its finished slots any more.
func mayRest(sp spec.ServiceSpec) bool {
	return !sp.Job() && (!sp.Restarts(spec.TaskComplete) || sp.RestartDelay >= spec.TimerDelay)
}

// resting counts the slots of a service without clients whose program has succeeded, and isn't due again at now, in Unix
// milliseconds.
func resting(v spec.Service, tasks []spec.Task, now int64) (count int) {
	if !mayRest(v.Spec) || expectsClients(v, tasks) {
		return 0
	}
	for i, t := range tasks {
		if t.Desired != spec.DesiredRunning || i > 0 && tasks[i-1].Slot == t.Slot {
			continue
		}
		if t.Node == "" && t.NotBefore > now && i+1 < len(tasks) && tasks[i+1].Slot == t.Slot {
			t = tasks[i+1]
		}
		if t.Status.State == spec.TaskComplete {
			count++
		}
	}
	return count
}
