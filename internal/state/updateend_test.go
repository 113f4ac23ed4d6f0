package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// endsAfter lets the tasks of a version end after a time, until the service's update is over.
func (c *cluster) endsAfter(id, version string, life time.Duration, as spec.TaskState) {
	c.Helper()
	for began := c.now; c.s.services[id].Update.Active(); c.pass(250) {
		if c.now-began > (10 * time.Minute).Milliseconds() {
			c.Fatalf("the update doesn't end\n%s", c.dump())
		}
		for _, t := range c.live(id) {
			if n := c.nodes[t.Node]; t.Spec.Env[0] == version && c.now-c.s.tasks[t.ID].started >= life.Milliseconds() {
				n.tasks[t.ID] = spec.TaskStatus{State: as, At: c.now}
				c.reportAll(n)
			}
		}
		c.plan()
		for _, n := range c.sorted() {
			c.step(n)
		}
	}
}

func TestEveryUpdateEnds(t *testing.T) {
	for _, x := range []struct {
		as           spec.TaskState
		action, want string
	}{
		{spec.TaskFailed, spec.FailureRollback, spec.RollbackCompleted},
		{spec.TaskFailed, spec.FailurePause, spec.UpdatePaused},
		{spec.TaskFailed, spec.FailureContinue, spec.UpdateCompleted},
		{spec.TaskComplete, spec.FailureRollback, spec.UpdateCompleted}, // a late exit with status 0 is no crash
	} {
		for _, order := range []string{spec.StartFirst, spec.StopFirst} {
			for _, life := range []time.Duration{7 * time.Second, 15 * time.Second} {
				t.Run(fmt.Sprint(x.as, "/", x.action, "/", order, "/", life), func(t *testing.T) {
					c, id := updateCluster(t, 2, 4, func(sp *spec.ServiceSpec) {
						sp.Update = &spec.UpdateConfig{Parallelism: 1, Order: order, Monitor: 5 * time.Second, Delay: 10 * time.Second, FailureAction: x.action}
					})
					c.strict = false
					c.change(id, env("bad"))
					c.endsAfter(id, "V=bad", life, x.as)
					c.wantUpdate(id, x.want, "")
				})
			}
		}
	}
}

func TestOneLateCrashFailsNoUpdate(t *testing.T) {
	c, id := updateCluster(t, 2, 4, func(sp *spec.ServiceSpec) {
		sp.Update = &spec.UpdateConfig{Parallelism: 1, Monitor: time.Second, Delay: 10 * time.Second}
	})
	c.strict = false
	c.change(id, env("2"))
	c.until("three new replicas", func() bool { return c.versions(id)["V=2"] >= 3 })
	first := slices.IndexFunc(c.live(id), func(t spec.Task) bool {
		return t.Spec.Env[0] == "V=2" && c.now-c.s.tasks[t.ID].started > 15_000
	})
	c.fail(c.live(id)[first])
	c.settle()
	c.wantUpdate(id, spec.UpdateCompleted, "")
}

func TestRollbackOfCrashingVersionEnds(t *testing.T) {
	c, id := updateCluster(t, 2, 2, func(sp *spec.ServiceSpec) {
		sp.Rollback = &spec.UpdateConfig{Parallelism: 1, Monitor: 5 * time.Second, Delay: 10 * time.Second}
	})
	c.change(id, env("2"))
	c.settle()
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	c.endsAfter(id, "V=1", 7*time.Second, spec.TaskFailed)
	c.wantUpdate(id, spec.RollbackPaused, "rollback paused")
}

func TestBootIsNoCrash(t *testing.T) {
	c, id := updateCluster(t, 1, 2, func(sp *spec.ServiceSpec) {
		sp.Update = &spec.UpdateConfig{Parallelism: 1, Monitor: time.Second, Delay: time.Minute}
	})
	c.change(id, env("2"))
	c.until("a new replica", func() bool { return c.versions(id)["V=2"] > 0 })
	c.pass(10_000)
	n := c.sorted()[0]
	for _, t := range c.live(id) {
		n.tasks[t.ID] = spec.TaskStatus{State: spec.TaskFailed, Cause: cause.New(cause.NodeRestarted), At: c.now}
	}
	c.reportAll(n)
	c.settle()
	c.wantUpdate(id, spec.UpdateCompleted, "update completed")
}

// A replica that had no node before a rollback is nothing that the rollback could wait for.
func TestRollbackPassesStrandedReplica(t *testing.T) {
	c, id := updateCluster(t, 2, 2, func(sp *spec.ServiceSpec) { sp.MaxPerNode = 1 })
	c.scale("web", 3)
	c.settle()
	c.change(id, func(sp *spec.ServiceSpec) { sp.Labels = map[string]string{"a": "b"} })
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	c.settle()
	c.wantUpdate(id, spec.RollbackCompleted, "rollback completed")
}
