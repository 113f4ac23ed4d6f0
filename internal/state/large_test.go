package state

import (
	"fmt"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// large is a cluster at rest in which apps of 10 services with 5 replicas each have a
// network of their own.
func large(t tb, nodes, apps int) *cluster {
	c := newClusterOf(t, 24, "10.0.0.0/8")
	c.strict = false
	ns := c.joinAll(nodes)
	for a := range apps {
		net := fmt.Sprintf("app%d", a)
		c.network(net, "")
		for i := range 10 {
			c.service(svcSpec(fmt.Sprintf("%s-%d", net, i), 5, net))
		}
	}
	for {
		ops, _ := Plan(c.s, c.now)
		if len(ops) == 0 {
			break
		}
		c.must(Command{Schedule: &Schedule{Now: c.now, Ops: ops}})
	}
	for _, n := range ns {
		cmd := &ReportTasks{Node: n.id, Now: c.now, Tasks: map[string]spec.TaskStatus{}}
		for id := range c.s.nodes[n.id].tasks {
			cmd.Tasks[id] = spec.TaskStatus{State: spec.TaskRunning, At: c.now, Listened: true}
		}
		c.must(Command{ReportTasks: cmd})
	}
	if ops, _ := Plan(c.s, c.now); len(ops) != 0 {
		c.Fatalf("not at rest: %d operations", len(ops))
	}
	c.log = nil
	return c
}

// BenchmarkLarge is what one change costs the leader of 1,000 nodes with 10,000 services and
// 50,000 tasks: a service is scaled up and down again.
func BenchmarkLarge(b *testing.B) {
	c := large(b, 1000, 1000)
	ids := make([]string, 0, len(c.s.nodes))
	for id := range c.s.nodes {
		ids = append(ids, id)
	}
	slices.Sort(ids)
	b.Run("index of every node", func(b *testing.B) {
		for b.Loop() {
			for _, id := range ids {
				c.s.AssignmentIndex(id)
			}
		}
	})
	b.Run("plan at rest", func(b *testing.B) {
		for b.Loop() {
			if ops, _ := Plan(c.s, c.now); len(ops) != 0 {
				b.Fatal(ops)
			}
		}
	})
	b.Run("plan after a report", func(b *testing.B) {
		var pl Planner
		pl.Plan(c.s, c.now)
		n := c.s.nodes[ids[7]]
		for b.Loop() {
			cmd := &ReportTasks{Node: n.ID, Now: c.now, Tasks: map[string]spec.TaskStatus{}}
			for id, t := range n.tasks {
				st := t.Status
				st.At++
				cmd.Tasks[id] = st
			}
			c.s.Apply(c.s.index+1, Command{ReportTasks: cmd})
			if ops, _ := pl.Plan(c.s, c.now); len(ops) != 0 {
				b.Fatal(ops)
			}
		}
	})
	b.Run("what is new for one node", func(b *testing.B) {
		nets := map[string]bool{}
		a, err := c.s.AssignmentFor(ids[7])
		if err != nil {
			b.Fatal(err)
		}
		for _, n := range a.Networks {
			nets[n.ID] = true
		}
		for b.Loop() {
			if _, err := c.s.AssignmentSince(ids[7], a.Index, nets); err != nil {
				b.Fatal(err)
			}
		}
	})
	b.Run("list of nodes", func(b *testing.B) {
		for b.Loop() {
			c.s.Nodes()
		}
	})
	b.Run("snapshot", func(b *testing.B) {
		for b.Loop() {
			c.snapshot()
		}
	})
}
