package state

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestWhyNoNode: the message names only what is in the way, and what removes it.
func TestWhyNoNode(t *testing.T) {
	for _, k := range []struct {
		constraints []string
		cpu, memory int64
		want        string
	}{
		{[]string{"node.name==n3"}, 0, 0, "no node fits: n3 is down; no other node matches constraint node.name==n3; you can start n3"},
		{[]string{"node.name!=n3", "node.labels.disk==ssd"}, 0, 0,
			"no node matches constraint node.labels.disk==ssd; you can label a node with 'shoal node update --label-add disk=ssd NODE'"},
		{[]string{"node.name == x"}, 0, 0,
			`no node matches constraint node.name == x; you can add such a node, or run 'shoal svc update --constraint-rm "node.name == x" db'`},
		{[]string{"node.name==n1", "node.name!=n3", "node.name==n2"}, 0, 0,
			"no node matches all constraints: node.name==n1, node.name==n2; you can change the constraints with 'shoal svc update --constraint-rm CONSTRAINT db'"},
		{[]string{"node.name==n4"}, 0, 0, "no node matches all constraints: a container runtime, node.name==n4; " +
			"you can install containerd and runc on a node that matches the rest, or change the constraints with 'shoal svc update --constraint-rm CONSTRAINT db'"},
		{nil, 1e9, 900 << 30, "no node fits: n1, n2, n3 have too little unreserved memory (900GiB asked, at most 3GiB free); no other node has a container runtime; " +
			"you can add a node, or reserve less with 'shoal svc update --reserve-memory SIZE db'"},
		{[]string{"node.name==n1"}, 2.5e9, 1 << 20, "no node fits: n1 has too little unreserved CPU (2.5 asked, 2 free); no other node matches constraint node.name==n1; " +
			"you can add a node, or reserve less with 'shoal svc update --reserve-cpu CPUS db'"},
	} {
		c := newCluster(t)
		ns := c.joinAll(4)
		for i, n := range ns {
			x, _ := c.s.Node(n.id)
			x.NanoCPUs, x.Memory, x.Containers = 2e9, int64(i+1)<<30, i < 3
			c.must(Command{UpsertNode: &UpsertNode{Node: x}})
		}
		c.down(ns[2])
		sp := svcSpec("db", 1)
		sp.Task.Image, sp.Constraints = "pg:1", k.constraints
		sp.Task.Resources = spec.Resources{ReserveNanoCPUs: k.cpu, ReserveMemory: k.memory}
		db := c.service(sp)
		c.settle()
		if got := c.s.Tasks(TaskFilter{Service: db.ID})[0].Status.Message; got != k.want {
			t.Errorf("got  %s\nwant %s", got, k.want)
		}
	}
}
