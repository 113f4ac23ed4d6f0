package state

import (
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

// uneven returns a replica that the scheduler would not have put where it is, or "". In a spread
// that the scheduler makes, no replica's node has a clearly better rival once that replica is taken
// away. The rival is the scheduler's own pick among the nodes of each group around the replica.
func (c *cluster) uneven(service string) string {
	v := c.s.services[service]
	for _, t := range v.tasks {
		if !t.Live() || t.Node == "" {
			continue
		}
		p := newPlanner(c.s, c.now)
		sv := p.known(v)
		p.prepare(sv)
		i := p.idx[t.Node]
		sv.counts[i]--
		in := sv.crowds(sv.counts)
		for depth := range len(sv.groups) + 1 {
			sv.only = func(j int) bool {
				return assignable(p.nodes[j]) && (depth == 0 || sv.groups[depth-1][j] == sv.groups[depth-1][i])
			}
			j, _ := p.pick(sv)
			if j >= 0 && append(in.of(nil, j), sv.counts[j])[depth] < append(in.of(nil, i), sv.counts[i])[depth] {
				return fmt.Sprintf("%s is on %s, but by preference %d the scheduler picks %s", t.Name, p.nodes[i].Name, depth+1, p.nodes[j].Name)
			}
		}
	}
	return ""
}

// TestRebalanceAsTheScheduler: after a rebalance the replicas are spread like those of a new service,
// by nested preferences and within the service's limits. A second rebalance replaces nothing.
func TestRebalanceAsTheScheduler(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		c.strict = false
		ns := c.joinAll(rapid.IntRange(2, 9).Draw(t, "nodes"))
		for _, n := range ns {
			for _, key := range []string{"zone", "rack", "row", "disk"} {
				if value := rapid.SampledFrom([]string{"a", "a", "b", ""}).Draw(t, key); value != "" {
					c.label(n, key, value)
				}
			}
			x := c.s.nodes[n.id].Node
			x.Memory = int64(rapid.IntRange(1, 6).Draw(t, "memory")) << 30
			c.must(Command{UpsertNode: &UpsertNode{Node: x}})
		}
		sp := svcSpec("web", rapid.IntRange(1, 18).Draw(t, "replicas"))
		sp.Spread = []string{"node.labels.zone", "node.labels.rack", "node.labels.row"}[:rapid.IntRange(0, 3).Draw(t, "preferences")]
		sp.MaxPerNode = rapid.SampledFrom([]int{0, 0, 1, 2, 3}).Draw(t, "most")
		sp.Task.Resources.ReserveMemory = rapid.SampledFrom([]int64{0, 0, 1 << 30}).Draw(t, "reserve")
		if rapid.Bool().Draw(t, "constrained") {
			sp.Constraints = []string{"node.labels.disk!=b"}
		}
		sp.Update = &spec.UpdateConfig{Parallelism: rapid.IntRange(0, 2).Draw(t, "parallelism"), Order: rapid.SampledFrom([]string{spec.StartFirst, spec.StopFirst}).Draw(t, "order")}
		c.service(svcSpec("load", rapid.IntRange(0, 5).Draw(t, "load")))
		web := c.service(sp)
		c.settle()
		if why := c.uneven(web.ID); why != "" {
			t.Fatalf("a new service: %s\n%s", why, c.dump())
		}
		for range rapid.IntRange(1, 3).Draw(t, "drains") {
			away := slices.DeleteFunc(slices.Clone(ns), func(*simNode) bool { return rapid.Bool().Draw(t, "stays") })
			for _, availability := range []string{spec.AvailabilityDrain, spec.AvailabilityActive} {
				for _, n := range away {
					c.avail(n, availability)
				}
				c.settle()
			}
		}
		if rapid.IntRange(0, 3).Draw(t, "pause") == 0 {
			c.avail(rapid.SampledFrom(ns).Draw(t, "paused"), spec.AvailabilityPause)
		}
		placed := func() (n int) {
			for _, x := range c.live(web.ID) {
				if x.Node != "" {
					n++
				}
			}
			return n
		}
		before, had, wasEven := c.spread(web.ID), placed(), c.uneven(web.ID) == ""
		c.must(Command{UpdateService: &UpdateService{Ref: "web", Rebalance: true}})
		if n := c.s.Stale(web.ID); wasEven && n > 0 {
			t.Fatalf("%d replicas of an even spread are replaced\n%s", n, c.dump())
		}
		c.settle()
		if why := c.uneven(web.ID); why != "" || placed() != had || c.s.Stale(web.ID) > 0 {
			t.Fatalf("%d of %d are placed: %s\nbefore: %v\n%s", placed(), had, why, before, c.dump())
		}
		c.must(Command{UpdateService: &UpdateService{Ref: "web", Rebalance: true}})
		if n := c.s.Stale(web.ID); n > 0 {
			t.Fatalf("a second rebalance replaces %d\n%s", n, c.dump())
		}
		checkInvariants(t, c.s)
	})
}
