package census

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestResting(t *testing.T) {
	const now = 1000
	ended := func(state spec.TaskState, desired string) spec.Task {
		return spec.Task{Slot: 1, Node: "n", Desired: desired, Status: spec.TaskStatus{State: state}}
	}
	next := func(at int64) spec.Task { return spec.Task{Slot: 1, Desired: spec.DesiredRunning, NotBefore: at} }
	done, replaced := ended(spec.TaskComplete, spec.DesiredRunning), ended(spec.TaskComplete, spec.DesiredShutdown)
	server := done
	server.Status.Listened = true
	once, daily := spec.ServiceSpec{RestartCondition: spec.RestartNone}, spec.ServiceSpec{RestartDelay: 24 * time.Hour}
	for name, c := range map[string]struct {
		spec  spec.ServiceSpec
		tasks []spec.Task
		want  int
	}{
		"has run once":       {once, []spec.Task{done, replaced}, 1},
		"a server has ended": {once, []spec.Task{server}, 0},
		"waits for tomorrow": {daily, []spec.Task{next(now + 1), replaced}, 1},
		"is overdue":         {daily, []spec.Task{next(now), replaced}, 0},
		"has failed":         {daily, []spec.Task{next(now + 1), ended(spec.TaskFailed, spec.DesiredShutdown), replaced}, 0},
		"ends all the time":  {spec.ServiceSpec{}, []spec.Task{next(now + 1), replaced}, 0},
	} {
		if got := resting(spec.Service{Spec: c.spec}, c.tasks, now); got != c.want {
			t.Errorf("%s: got %d, want %d", name, got, c.want)
		}
	}
}
