package state

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func rollsBack(sp *spec.ServiceSpec) {
	sp.Update = &spec.UpdateConfig{Parallelism: 1, Order: spec.StopFirst, Monitor: time.Minute, FailureAction: spec.FailureRollback}
}

// A rollback that fails must not return to the version that it left.
func TestFailedRollbackPauses(t *testing.T) {
	c, id := updateCluster(t, 2, 2, rollsBack)
	c.change(id, env("2"))
	c.settle()
	c.broken("1")
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	for i := 0; c.s.services[id].Update.State == spec.RollbackStarted && i < 100; i++ {
		c.round()
	}
	c.wantUpdate(id, spec.RollbackPaused, "rollback paused")
	if got := c.s.services[id].Spec.Task.Env[0]; got != "V=1" {
		t.Errorf("the spec has %s", got)
	}
}

func TestDeathOfANodeRollsNothingBack(t *testing.T) {
	c, id := updateCluster(t, 2, 1, rollsBack)
	c.change(id, env("2"))
	for i := 0; c.versions(id)["V=2"] == 0 && i < 100; i++ {
		c.round()
	}
	task := c.live(id)[0]
	n := c.nodes[task.Node]
	c.down(n)
	c.plan()
	c.back(n)
	c.fail(task) // as a node says after a reboot
	c.settle()
	c.wantUpdate(id, spec.UpdateCompleted, "update completed")
	c.wantVersions(id, map[string]int{"V=2": 1})
}
