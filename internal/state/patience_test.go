package state

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// homeGoesDown returns a cluster with a replica on each of three nodes. The third has patience, and is down.
func homeGoesDown(t *testing.T) (_ *cluster, home *simNode, web string, replicas []string) {
	t.Helper()
	c := newCluster(t)
	ns := c.joinAll(3)
	sp := svcSpec("web", 3)
	sp.AutoRebalance = true
	web = c.service(sp).ID
	c.settle()
	replicas = c.liveIDs("web")
	c.must(Command{UpdateNode: &UpdateNode{Ref: ns[2].id, ReplaceAfter: new(2 * time.Minute)}})
	c.down(ns[2])
	for range 2 { // the first plan marks the replica as lost
		ops, next := Plan(c.s, c.now)
		if slices.ContainsFunc(ops, func(o ScheduleOp) bool { return o.Kind != OpLost }) || next != c.now+120_000 {
			t.Fatalf("the plan is %v, and the next in %d ms", ops, next-c.now)
		}
		c.must(Command{Schedule: &Schedule{Now: c.now, Ops: ops}})
	}
	return c, ns[2], web, replicas
}

func TestReplaceAfter(t *testing.T) {
	t.Run("the node returns in time", func(t *testing.T) {
		c, home, _, replicas := homeGoesDown(t)
		c.pass(119_000)
		c.back(home)
		if c.settle(); !slices.Equal(c.liveIDs("web"), replicas) {
			t.Errorf("the replicas are others:\n%s", c.dump())
		}
	})
	for name, end := range map[string]func(*cluster, *simNode){
		"the time is over": func(c *cluster, _ *simNode) { c.pass(120_000) },
		"a drain":          func(c *cluster, home *simNode) { c.avail(home, spec.AvailabilityDrain) },
		"no more patience": func(c *cluster, home *simNode) {
			c.must(Command{UpdateNode: &UpdateNode{Ref: home.id, ReplaceAfter: new(time.Duration(0))}})
		},
		"an update": func(c *cluster, _ *simNode) {
			v, _ := c.s.Service("web")
			v.Spec.ForceUpdate++
			c.must(Command{UpdateService: &UpdateService{Ref: "web", Spec: &v.Spec, Now: c.now}})
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, home, _, _ := homeGoesDown(t)
			end(c, home)
			ops, _ := Plan(c.s, c.now)
			if !slices.ContainsFunc(ops, func(o ScheduleOp) bool { return o.Kind == OpCreate && o.Slot == 3 }) {
				t.Errorf("the plan is %v", ops)
			}
		})
	}
}

func TestUneven(t *testing.T) {
	c, home, web, _ := homeGoesDown(t)
	other := c.service(svcSpec("other", 3))
	c.pass(120_000)
	c.settle()
	if got, busy := c.s.Uneven(); len(got) > 0 || busy {
		t.Errorf("while the node is down: %v, busy %v", got, busy)
	}
	c.back(home)
	c.settle()
	if got, _ := c.s.Uneven(); len(got) != 1 || got[0].ID != web {
		t.Fatalf("after its return: %v, want only the service that asks", got)
	}
	c.must(Command{UpdateService: &UpdateService{Ref: web, Rebalance: true}})
	c.settle()
	c.wantSpread(web, map[string]int{"n1": 1, "n2": 1, "n3": 1})
	if got, _ := c.s.Uneven(); len(got) > 0 || c.spread(other.ID)["n3"] > 0 {
		t.Errorf("after the rebalance: %v\n%s", got, c.dump())
	}
}
