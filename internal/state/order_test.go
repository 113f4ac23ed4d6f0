package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// startingFirst returns a spec whose user has chosen the order start-first.
func startingFirst(sp spec.ServiceSpec) spec.ServiceSpec {
	sp.Update = &spec.UpdateConfig{Parallelism: 1, Order: spec.StartFirst}
	return sp
}

// overlaps replaces the only replica of a service by a change, and reports whether two tasks had a node at once.
func (c *cluster) overlaps(id string, change func()) (overlapped bool) {
	c.Helper()
	change()
	c.watch(func() { overlapped = overlapped || c.atOnce(id) > 1 })
	return overlapped
}

func TestTheDefaultOrderFollowsTheReplica(t *testing.T) {
	for name, k := range map[string]struct {
		image string
		want  bool
	}{"a server": {"web", true}, "a worker": {workerImage, false}, "a host task": {"", false}} {
		c, id := databaseCluster(t, 2, 1, func(sp *spec.ServiceSpec) { sp.Task.Image, sp.Task.Mounts = k.image, nil })
		for what, change := range map[string]func(){
			"an update": func() { c.change(id, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) },
			"a rollback": func() {
				c.change(id, env("2"))
				c.settle()
				c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
			},
		} {
			if got := c.overlaps(id, change); got != k.want {
				t.Errorf("%s in %s: overlapped %v", name, what, got)
			}
		}
		if got := c.overlaps(id, func() { c.avail(c.nodes[c.live(id)[0].Node], spec.AvailabilityDrain) }); got != k.want {
			t.Errorf("%s in a drain: overlapped %v", name, got)
		}
	}
}

func TestTheUpgradeDropsOnlyAnOrderThatNobodyNamed(t *testing.T) {
	c := disksAt(t, levels.V1_2-1, 1)
	want := map[string]string{`{}`: "", `{"UpdateConfig":{"Order":"stop-first"}}`: spec.StopFirst, "": spec.StopFirst}
	ids := map[string]string{}
	for posted := range want {
		sp := svcSpec(c.id("web"), 1)
		sp.Docker, sp.Update = posted, &spec.UpdateConfig{Parallelism: 1, Order: spec.StopFirst}
		ids[posted] = c.service(sp).ID
	}
	c.settle()
	c.atLevel(levels.V1_2, c.sorted()...)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2}})
	for posted, order := range want {
		if got := c.s.services[ids[posted]].Spec.Update.Order; got != order {
			t.Errorf("posted as %q, the order is %q, want %q", posted, got, order)
		}
	}
	if ops, _ := c.plan(); len(ops) > 0 {
		t.Errorf("the upgrade changes tasks: %v", ops)
	}
}
