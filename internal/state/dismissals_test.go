package state

import (
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// awayWith returns a cluster whose service web has one replica on each of three nodes. Then the last node goes down.
func awayWith(t *testing.T, edit func(*spec.ServiceSpec)) (c *cluster, id string, nodes []*simNode, lost spec.Task) {
	t.Helper()
	c = newCluster(t)
	nodes = c.joinAll(3)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	sp := svcSpec("web", 3)
	edit(&sp)
	id = c.service(sp).ID
	c.settle()
	lost = c.s.TasksOfNode(nodes[2].id)[0]
	c.down(nodes[2])
	return c, id, nodes, lost
}

func (c *cluster) dismissedOn(n *simNode) (tasks []string) {
	c.Helper()
	a, err := c.s.AssignmentFor(n.id)
	if err != nil {
		c.Fatalf("%v", err)
	}
	for _, d := range a.Dismissed {
		tasks = append(tasks, d.Task)
	}
	return tasks
}

func TestLostReplicasAreDismissed(t *testing.T) {
	everywhere := func(sp *spec.ServiceSpec) { sp.Mode, sp.Replicas = spec.ModeGlobal, 0 }
	onePerNode := func(sp *spec.ServiceSpec) { sp.MaxPerNode = 1 }
	for name, x := range map[string]struct {
		edit      func(*spec.ServiceSpec)
		do        func(c *cluster, id string)
		dismissed bool
	}{
		"replaced":             {func(*spec.ServiceSpec) {}, func(*cluster, string) {}, true},
		"no node fits":         {onePerNode, func(*cluster, string) {}, false},
		"scaled to 0":          {onePerNode, func(c *cluster, id string) { c.scale(id, 0) }, true},
		"global":               {everywhere, func(*cluster, string) {}, false},
		"global, and updated":  {everywhere, func(c *cluster, id string) { c.change(id, env("2")) }, true},
		"global, and reverted": {everywhere, revertAfterUpdate, false},
	} {
		t.Run(name, func(t *testing.T) {
			c, id, nodes, lost := awayWith(t, x.edit)
			c.service(svcSpec("client", 2))
			x.do(c, id)
			c.settle()
			if got := slices.Contains(c.dismissedOn(nodes[1]), lost.ID); got != x.dismissed {
				t.Errorf("dismissed: %t\n%s", got, c.dump())
			}
			restored, err := Restore(c.snapshot())
			if err != nil {
				t.Fatal(err)
			}
			if a, _ := restored.AssignmentFor(nodes[1].id); len(a.Dismissed) != len(c.dismissedOn(nodes[1])) {
				t.Errorf("after a snapshot: %v", a.Dismissed)
			}
			c.back(nodes[2])
			c.settle()
			if got := c.dismissedOn(nodes[1]); len(got) > 0 {
				t.Errorf("%v stay dismissed after their node's return", got)
			}
		})
	}
}

func revertAfterUpdate(c *cluster, id string) {
	c.change(id, env("2"))
	c.settle()
	c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
}

func TestLostReplicaServesUntilItsSuccessorRuns(t *testing.T) {
	c, id, nodes, lost := awayWith(t, func(*spec.ServiceSpec) {})
	for range 2 { // the task is lost, and its successor gets a node
		c.plan()
	}
	if got := c.s.tasks[lost.ID].Desired; got != spec.DesiredShutdown || len(c.dismissedOn(nodes[1])) > 0 {
		t.Fatalf("the lost task is desired %s, and %v are dismissed", got, c.dismissedOn(nodes[1]))
	}
	before := c.s.AssignmentIndex(nodes[1].id)
	c.settle()
	if c.s.Follows(nodes[1].id, id, before) || !c.s.Follows(nodes[1].id, id, c.s.AssignmentIndex(nodes[1].id)) {
		t.Error("a command must wait until the node has applied the dismissal, and no longer")
	}
}
