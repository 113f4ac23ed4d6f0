package state

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// checkIndices compares the indices with what a look at everything finds.
func (c *cluster) checkIndices() {
	c.Helper()
	hosts := map[string][]string{}
	for i, id := range slices.Sorted(maps.Keys(c.s.nodes)) {
		n, live := c.s.nodes[id], 0
		for _, t := range n.tasks {
			if t.Live() {
				live++
			}
			for _, a := range t.Attachments {
				if t.holds() {
					hosts[a.Network] = slices.Compact(append(hosts[a.Network], id))
				}
			}
		}
		if live != n.live || c.s.order[i] != n || c.s.position[id] != i || len(c.s.order) != len(c.s.nodes) {
			c.Fatalf("node %s: %d live tasks at position %d, the index says %d at %d", id, live, i, n.live, c.s.position[id])
		}
	}
	for id, w := range c.s.networks {
		if have := slices.Sorted(maps.Keys(w.hosts)); !slices.Equal(have, hosts[id]) {
			c.Fatalf("network %s has the hosts %v, the index says %v", w.Name, hosts[id], have)
		}
	}
}

func TestChangesConcernHostsOnly(t *testing.T) {
	c := large(t, 100, 40)
	app, _ := c.s.Network("app39")
	hosts, _ := c.s.Hosts(app.ID, 0)
	c.service(svcSpec("more", 0, "app39"))
	if e := c.s.Effect(); e.All || e.Listed || !slices.Equal(slices.Sorted(slices.Values(e.Nodes)), hosts) {
		t.Errorf("a new service concerns %+v, want the hosts of its network, %v", e, hosts)
	}
	stranger := c.s.order[slices.IndexFunc(c.s.order, func(n *node) bool { return !n.networks[app.ID] })]
	since := c.s.AssignmentIndex(stranger.ID)
	c.must(Command{RemoveService: &RemoveService{Ref: "more"}})
	if d, err := c.s.AssignmentSince(stranger.ID, since, stranger.networks); err != nil || len(d.Gone)+len(d.Services) > 0 {
		t.Errorf("a node without the network hears of %v and %v: %v", d.Gone, d.Services, err)
	}
	late := c.join("late")
	if e := c.s.Effect(); e.All || !e.Listed || !slices.Equal(e.Nodes, []string{late.id}) {
		t.Errorf("a new worker concerns %+v, want itself and the list", e)
	}
}

func TestLargeClustersGatherNetworks(t *testing.T) {
	c := large(t, 100, 100)
	for _, n := range c.s.order {
		if n.live < 50-gatherSlack || n.live > 50+gatherSlack || len(n.networks) > 15 {
			t.Errorf("node %s has %d tasks on %d networks, want some 50 on at most 15", n.Name, n.live, len(n.networks))
		}
	}
	for _, v := range c.s.services {
		nodes := map[string]bool{}
		for _, task := range v.tasks {
			nodes[task.Node] = true
		}
		if len(nodes) != 5 {
			t.Errorf("the 5 replicas of %s are on %d nodes", v.Spec.Name, len(nodes))
		}
	}
	for _, n := range large(t, 100, 2).s.order {
		if n.live != 1 {
			t.Errorf("node %s has %d of 100 tasks: idle nodes come first", n.Name, n.live)
		}
	}
}

func TestAnOldNodeKeepsAClusterSmall(t *testing.T) {
	c := newCluster(t)
	nodes := c.joinAll(3)
	for _, level := range []int{levels.V0_1, levels.V0_2} {
		n, _ := c.s.NodeByID(nodes[2].id)
		n.Level, n.Role, n.Build = level, spec.RoleWorker, fmt.Sprint(level)
		c.must(Command{UpsertNode: &UpsertNode{n}})
		if c.s.Large(2) != (level == levels.V0_2) || !c.s.Effect().All || c.s.Large(3) {
			t.Errorf("with a node of level %d: large %t, effect %+v", level, c.s.Large(2), c.s.Effect())
		}
	}
}
