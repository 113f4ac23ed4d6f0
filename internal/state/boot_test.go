package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// An only manager is never down, so only the cause tells that its machine has ended a replica.
func TestBootIsNoAttempt(t *testing.T) {
	c := newCluster(t)
	n := c.join("n1")
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	sp := svcSpec("web", 1)
	sp.RestartMax = 1
	id := c.service(sp).ID
	c.settle()
	for boot := range 3 {
		task := c.live(id)[0].ID
		n.tasks[task] = spec.TaskStatus{State: spec.TaskFailed, At: c.now, Cause: cause.New(cause.NodeRestarted)}
		c.must(Command{ReportTasks: &ReportTasks{Node: n.id, Tasks: map[string]spec.TaskStatus{task: n.tasks[task]}, Now: c.now}})
		c.settle()
		if c.s.Running(id) != 1 {
			t.Fatalf("nothing runs after boot %d\n%s", boot+1, c.dump())
		}
	}
}
