package state

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// cut has the leader find that a node is cut off, from some networks or from all.
func (c *cluster) cut(n *simNode, doubtful bool, networks ...string) {
	c.Helper()
	off := &spec.CutOff{Since: c.now, Cause: cause.New(cause.NoPath, cause.Detail, "others"), Doubtful: doubtful, Networks: networks}
	c.must(Command{SetCutOff: &SetCutOff{Nodes: []NodeCutOff{{ID: n.id, CutOff: off}}}})
}

func (c *cluster) mend(n *simNode) {
	c.Helper()
	c.must(Command{SetCutOff: &SetCutOff{Nodes: []NodeCutOff{{ID: n.id}}}})
}

func (c *cluster) randomCutOff(t *rapid.T) {
	change := NodeCutOff{ID: rapid.SampledFrom(append(slices.Sorted(maps.Keys(c.s.nodes)), "nosuch")).Draw(t, "node")}
	if rapid.Bool().Draw(t, "cut") {
		change.CutOff = &spec.CutOff{Since: c.now, Doubtful: rapid.Bool().Draw(t, "doubtful")}
	}
	c.apply(Command{SetCutOff: &SetCutOff{Nodes: []NodeCutOff{change}}})
}

// cutCluster returns three nodes, of which only the first has a replica of web.
func cutCluster(t *testing.T, order string) (c *cluster, web string, nodes []*simNode) {
	c = newCluster(t)
	nodes = []*simNode{c.join("a")}
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.network("app", "10.7.0.0/24")
	sp := svcSpec("web", 1, "app")
	sp.Update = &spec.UpdateConfig{Order: order}
	web = c.service(sp).ID
	c.settle()
	return c, web, append(nodes, c.join("b"), c.join("c"))
}

// settleReachable settles, and wants a replica to run on a node that isn't cut off all the while.
func (c *cluster) settleReachable(service string) {
	c.Helper()
	c.watch(func() {
		for _, t := range c.live(service) {
			if c.s.nodes[t.Node].CutOff == nil {
				return
			}
		}
		c.Fatalf("no replica is reachable:\n%s", c.dump())
	})
}

func TestCutOffNodeGetsNoReplicaWhileAnotherFits(t *testing.T) {
	c, web, n := cutCluster(t, spec.StartFirst)
	c.cut(n[1], false)
	c.cut(n[2], false, c.network("other", "10.8.0.0/24").ID)
	c.scale(web, 4)
	c.settle()
	c.wantSpread(web, map[string]int{"a": 2, "c": 2})

	only := svcSpec("only", 1, "app")
	only.Constraints = []string{"node.name==b"}
	id := c.service(only).ID
	c.settle()
	c.wantSpread(id, map[string]int{"b": 1})
}

func TestUpdateStopsNoReachableReplicaForAnUnreachableOne(t *testing.T) {
	for _, order := range []string{spec.StartFirst, spec.StopFirst} {
		t.Run(order, func(t *testing.T) {
			c, web, n := cutCluster(t, order)
			c.cut(n[1], false)
			c.change(web, func(sp *spec.ServiceSpec) { sp.Constraints, sp.Task.Env = []string{"node.name==b"}, []string{"V=2"} })
			c.settleReachable(web)
			c.wantSpread(web, map[string]int{"a": 1})
			c.wantUpdate(web, spec.UpdatePaused, "b has no data path to others")
			c.mend(n[1])
			c.change(web, env("3"))
			c.settle()
			c.wantSpread(web, map[string]int{"b": 1})
		})
	}
}

func TestReplicaIsRecalledFromANodeThatTurnsOutCutOff(t *testing.T) {
	c, web, n := cutCluster(t, spec.StartFirst)
	c.avail(n[0], spec.AvailabilityPause)
	c.avail(n[2], spec.AvailabilityPause)
	c.change(web, env("2"))
	for len(c.s.Tasks(TaskFilter{Node: n[1].id})) == 0 {
		if !c.round() {
			t.Fatalf("b got no replica:\n%s", c.dump())
		}
	}
	c.avail(n[0], spec.AvailabilityActive)
	c.cut(n[1], false)
	c.settleReachable(web)
	c.wantSpread(web, map[string]int{"a": 1})
	c.wantVersions(web, map[string]int{"V=2": 1})
	c.wantUpdate(web, spec.UpdateCompleted, "")

	const why = "recalled because b has no data path to others"
	recalled := c.s.Tasks(TaskFilter{Node: n[1].id, All: true})
	if len(recalled) != 1 || !strings.HasSuffix(recalled[0].Status.Message, why) {
		t.Errorf("b's replicas are %+v, want one with the message %q", recalled, why)
	}
}

func TestEventOfARecallNamesTheCause(t *testing.T) {
	const want = "stopped before it started; recalled because b has no data path to others"
	c := newCluster(t)
	c.join("a")
	b := c.join("b")
	c.network("app", "10.7.0.0/24")
	c.service(svcSpec("web", 2, "app"))
	schedule := func() { ops, _ := Plan(c.s, c.now); c.must(Command{Schedule: &Schedule{Now: c.now, Ops: ops}}) }
	schedule()
	c.cut(b, false)
	schedule()
	why := cause.Progressf("stopped before it started")
	c.s.TakeEvents()
	c.must(Command{ReportTasks: &ReportTasks{Node: b.id, Now: c.now, Tasks: map[string]spec.TaskStatus{
		c.s.Tasks(TaskFilter{Node: b.id})[0].ID: {State: spec.TaskShutdown, Message: cause.Text(why), Cause: why},
	}}})
	if events := c.s.TakeEvents(); len(events) != 1 || events[0].Attributes["message"] != want {
		t.Errorf("the events are %+v, want one with the message %q", events, want)
	}
}

func TestDrainWaitsForAReachableNode(t *testing.T) {
	c, web, n := cutCluster(t, spec.StartFirst)
	c.cut(n[1], false)
	c.cut(n[2], false)
	c.avail(n[0], spec.AvailabilityDrain)
	c.settleReachable(web)
	c.mend(n[2])
	c.settleReachable(web)
	c.wantSpread(web, map[string]int{"c": 1})
}

func TestScalingDownKeepsTheReachableReplica(t *testing.T) {
	for cut := range 3 {
		c, web, n := cutCluster(t, spec.StartFirst)
		c.scale(web, 3)
		c.settle()
		c.cut(n[cut], false)
		c.settle()
		c.wantSpread(web, map[string]int{"a": 1, "b": 1, "c": 1}) // it serves its own node
		c.scale(web, 2)
		c.settle()
		if got := c.spread(web); got[c.s.nodeName(n[cut].id)] > 0 || len(got) != 2 {
			t.Errorf("with node %d cut off, web runs on %v", cut, got)
		}
	}
}

func TestGaveFewerAddresses(t *testing.T) {
	c := newCluster(t)
	n := c.join("n")
	c.net("both", func(w *spec.Network) {
		w.Subnets = []netip.Prefix{netip.MustParsePrefix("10.7.0.0/24"), netip.MustParsePrefix("fd07::/64")}
	})
	x := c.run("c1", "n", spec.NetworkAttachment{Network: "both"}).Task
	a := x.Attachments[0]
	if len(a.Addrs) != 2 || !c.s.Gave(spec.Endpoint{Node: n.id, Task: x.ID, TaskName: "c1", Network: a.Network, Addrs: a.Addrs[:1]}) {
		t.Errorf("a task without IPv6 wasn't given the first of %v", a.Addrs)
	}
}
