package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// runsLevel has a node report another build.
func (c *cluster) runsLevel(n *simNode, level int) {
	x := c.s.nodes[n.id].Node
	x.Level = level
	c.must(Command{UpsertNode: &UpsertNode{Node: x}})
}

func TestServiceTakesNameOfWorkersContainer(t *testing.T) {
	c := newCluster(t)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	n := c.joinAll(3)
	c.network("open", "")
	db := c.container("db", n[1], true, spec.NetworkAttachment{Network: "open"}).Task

	// An older node's DNS would answer with both.
	c.runsLevel(n[2], levels.V1_0)
	early := c.apply(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: svcSpec("db", 0, "open")}})
	wantErr(t, early.Err, ErrExists, "task db of node n2 has the name db")
	c.runsLevel(n[2], Level)
	c.service(svcSpec("db", 0, "open"))

	// DNS relies on the mark, on every network.
	a := db.Attachments[0]
	e := spec.Endpoint{Node: n[1].id, Task: db.ID, TaskName: "db", Network: a.Network, Addrs: a.Addrs}
	unmarked := c.s.Gave(e)
	e.ByWorker = true
	if unmarked || !c.s.Gave(e) {
		t.Error("the worker may hide that it has made the container, or can't announce it at all")
	}

	c.must(Command{StopTask: &StopTask{Ref: db.ID}})
	c.settle()
	if err := c.started(db.ID, 1).Err; err != nil {
		t.Errorf("the container can't start again: %v", err)
	}
}
