package docker

import (
	"testing"

	"github.com/moby/moby/api/types/swarm"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func TestRunningTasksNameAHeldPort(t *testing.T) {
	const text = "port 22/tcp is held by sshd (pid 7) on this node"
	held := func(node string) *shoalv1.NodeFault {
		return &shoalv1.NodeFault{Node: node, Message: text, Cause: api.Cause(cause.AtPort(cause.PortHeld, 22, "tcp"))}
	}
	other := &shoalv1.NodeFault{Node: "node1", Message: "something else"}
	for _, c := range []struct {
		state  spec.TaskState
		faults []*shoalv1.NodeFault
		want   string
	}{
		{spec.TaskRunning, []*shoalv1.NodeFault{other, held("node2")}, "node2: " + text},
		{spec.TaskRunning, []*shoalv1.NodeFault{held("node2"), held("node3")}, "node2: " + text + " (and 1 more: see 'shoal doctor')"},
		{spec.TaskRunning, []*shoalv1.NodeFault{other}, ""},
		{spec.TaskStopping, []*shoalv1.NodeFault{held("node2")}, ""},
	} {
		task := spec.Task{ID: "t1", Desired: spec.DesiredRunning}
		task.Status.State = c.state
		got := taskOf(api.Task(task), task, &shoalv1.Service{Faults: c.faults}, nil).Status
		if got.Err != c.want || c.state == spec.TaskRunning && got.State != swarm.TaskStateRunning {
			t.Errorf("%s with %v: %s with the error %q, want %q", c.state, c.faults, got.State, got.Err, c.want)
		}
	}
}
