package state

import (
	"reflect"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// until runs rounds until a condition holds.
func (c *cluster) until(what string, ok func() bool) {
	c.Helper()
	for i := 0; !ok(); i++ {
		if i == 500 || !c.round() && !ok() {
			c.Fatalf("waited in vain for %s\n%s", what, c.dump())
		}
	}
}

func (c *cluster) inState(id, state string) func() bool {
	return func() bool { u := c.s.services[id].Update; return u != nil && u.State == state }
}

// crashOne fails the first running replica of a version.
func (c *cluster) crashOne(id, version string) {
	c.Helper()
	live := c.live(id)
	c.fail(live[slices.IndexFunc(live, func(t spec.Task) bool { return t.Spec.Env[0] == version })])
}

func slowly(action string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) {
		sp.Update = &spec.UpdateConfig{Parallelism: 1, Monitor: time.Minute, Delay: time.Minute, FailureAction: action}
	}
}

func TestChangesKeepTheWayBack(t *testing.T) {
	for _, phase := range []string{spec.Updating, spec.UpdatePaused, spec.RollbackStarted} {
		t.Run(phase, func(t *testing.T) {
			action := spec.FailureRollback
			if phase == spec.UpdatePaused {
				action = spec.FailurePause
			}
			c, id := updateCluster(t, 2, 3, slowly(action))
			c.change(id, env("bad"))
			c.until("a new replica", func() bool { return c.versions(id)["V=bad"] > 0 })
			if phase != spec.Updating {
				c.crashOne(id, "V=bad")
				c.until(phase, c.inState(id, phase))
			}
			c.scale("web", 5)
			c.round()
			c.scale("web", 4)
			c.round()
			c.change(id, func(sp *spec.ServiceSpec) { sp.Labels = map[string]string{"team": "a"} })
			switch phase {
			case spec.Updating:
				c.crashOne(id, "V=bad")
			case spec.UpdatePaused:
				c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
			}
			c.settle()
			c.wantUpdate(id, spec.RollbackCompleted, "rollback completed")
			c.wantVersions(id, map[string]int{"V=1": 4})
			if got := c.s.services[id].Spec.Labels; got["team"] != "a" {
				t.Errorf("the rollback has left the labels %v", got)
			}
		})
	}
}

// The only replica has the new version, so the paused update has nothing left to replace.
func TestScaleMayStayOutOfTheWayBack(t *testing.T) {
	c, id := updateCluster(t, 2, 3, slowly(spec.FailureRollback))
	c.change(id, env("bad"))
	c.until("a new replica", func() bool { return c.versions(id)["V=bad"] > 0 })
	c.must(Command{UpdateService: &UpdateService{Ref: id, Replicas: new(5), KeepPreviousSize: true}})
	if v := c.s.services[id]; v.Spec.Replicas != 5 || v.Previous.Replicas != 3 || v.Previous.Task.Env[0] == "V=bad" {
		t.Errorf("%d replicas; the way back has %d of %v", v.Spec.Replicas, v.Previous.Replicas, v.Previous.Task.Env)
	}
}

func TestPausedUpdateStaysUnfinished(t *testing.T) {
	c, id := updateCluster(t, 1, 1, slowly(spec.FailurePause))
	c.change(id, env("bad"))
	c.until("the old replica's end", func() bool { return c.versions(id)["V=1"] == 0 })
	c.crashOne(id, "V=bad")
	c.settle()
	c.wantUpdate(id, spec.UpdatePaused, "update paused")
	for _, team := range []string{"a", "b"} {
		c.change(id, func(sp *spec.ServiceSpec) { sp.Labels = map[string]string{"team": team} })
		c.plan()
	}
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	c.settle()
	c.wantVersions(id, map[string]int{"V=1": 1})
}

func TestRollbackUndoesScaleAfterUpdate(t *testing.T) {
	c, id := updateCluster(t, 2, 2, nil)
	c.change(id, env("2"))
	c.settle()
	c.scale("web", 3)
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
	c.settle()
	c.wantVersions(id, map[string]int{"V=2": 2})
}

func TestOldEntriesOverwriteTheWayBack(t *testing.T) {
	c, id := updateCluster(t, 2, 2, slowly(spec.FailurePause))
	c.change(id, env("2"))
	c.level = levels.V1_0
	c.scale("web", 3)
	if got := c.s.services[id].Previous; got.Task.Env[0] != "V=2" || got.Replicas != 2 {
		t.Errorf("the previous spec is %+v", got)
	}
}

func TestRebased(t *testing.T) {
	good := svcSpec("web", 2, "net")
	good.EndpointMode, good.Labels, good.Constraints = spec.EndpointModeVIP, map[string]string{"build": "1", "old": "x"}, []string{"node.role==worker"}
	was := good.Clone()
	env("bad")(&was)
	was.Labels["build"], was.Constraints = "2", append(was.Constraints, "node.labels.dsik==ssd")
	now := was.Clone()
	now.Replicas, now.Labels, now.Constraints = 7, map[string]string{"build": "2", "new": "y"}, []string{"node.labels.dsik==ssd", "node.name!=n1"}
	want := good.Clone()
	want.Replicas, want.Labels, want.Constraints = 7, map[string]string{"build": "1", "new": "y"}, []string{"node.name!=n1"}
	if got := rebased(good, was, now); !reflect.DeepEqual(got, want) {
		t.Errorf("got  %+v\nwant %+v", got, want)
	}
}
