package state

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// diskFault has a node report a fault of its disk, or with "" the end of it.
func (c *cluster) diskFault(n *simNode, fault string, since int64) {
	c.Helper()
	now := c.s.nodes[n.id].Node
	now.DiskFault, now.DiskFaultSince = fault, since
	c.must(Command{UpsertNode: &UpsertNode{Node: now}})
}

func TestFailingDiskIsTheLastChoice(t *testing.T) {
	c, web, n := cutCluster(t, "")
	c.diskFault(n[0], "the disk is full", c.now)
	c.diskFault(n[1], "the disk stalls", c.now)
	c.scale(web, 4)
	c.settle()
	c.wantSpread(web, map[string]int{"a": 1, "c": 3})

	only := svcSpec("only", 1, "app")
	only.Constraints = []string{"node.name==b"}
	id := c.service(only).ID
	c.settle()
	c.wantSpread(id, map[string]int{"b": 1})
}

func TestUnstartedReplicaLeavesAFailingDisk(t *testing.T) {
	c, web, n := cutCluster(t, "")
	c.scale(web, 2)
	ops, _ := Plan(c.s, c.now)
	c.must(Command{Schedule: &Schedule{Now: c.now, Ops: ops}})
	at := c.s.nodes[ops[0].Node]
	for _, o := range n {
		if o.id == at.ID || o == n[0] {
			c.diskFault(o, "the disk stalls", c.now)
		}
	}
	if ops, next := Plan(c.s, c.now); len(ops) > 0 || next != c.now+diskPatience+1 {
		t.Fatalf("at once: %v, and again in %d ms", ops, next-c.now)
	}
	stops, _ := Plan(c.s, c.now+diskPatience+1)
	if len(stops) != 1 || stops[0].Kind != OpStop || stops[0].Task != ops[0].Task || stops[0].Recall != "recalled because on "+at.Name+" the disk stalls" {
		t.Errorf("%+v, want the stop of the replica that has not started", stops)
	}
	for _, o := range n {
		if o.id != at.ID {
			c.avail(o, spec.AvailabilityPause)
		}
	}
	if ops, _ := Plan(c.s, c.now+diskPatience+1); len(ops) > 0 {
		t.Errorf("without another node: %v", ops)
	}
}
