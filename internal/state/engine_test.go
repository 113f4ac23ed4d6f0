package state

import (
	"errors"
	"net/netip"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// container runs a container as Docker's socket on a node does.
func (c *cluster) container(name string, n *simNode, byWorker bool, nets ...spec.NetworkAttachment) Result {
	return c.apply(Command{CreateTask: &CreateTask{
		ID: c.id("task"), Name: name, Node: n.id, Spec: spec.TaskSpec{Command: []string{"x"}}, Networks: nets, Created: c.now,
		Docker: "{}", ByWorker: byWorker,
	}})
}

// bridge creates a network as Docker's socket on a node does.
func (c *cluster) bridge(name string, n *simNode, byWorker bool, subnets ...netip.Prefix) Result {
	return c.apply(Command{CreateNetwork: &CreateNetwork{Engine: n.id, Network: spec.Network{
		ID: c.id("net"), Name: name, Driver: spec.DriverBridge, Node: n.id, ByWorker: byWorker, Subnets: subnets, Created: c.now,
	}}})
}

// randomEngine creates or renames a container, often with the name of another node's.
func (c *cluster) randomEngine(t *rapid.T) {
	nodes := c.sorted()
	if len(nodes) == 0 || c.s.Level() < levels.V1_0 {
		t.Skip("no engine")
	}
	name := rapid.SampledFrom([]string{"agent", "Agent", "app"}).Draw(t, "name")
	made := c.container(name, rapid.SampledFrom(nodes).Draw(t, "node"), rapid.Bool().Draw(t, "by worker"))
	if made.Err == nil && rapid.Bool().Draw(t, "rename") {
		c.apply(Command{RenameTask: &RenameTask{Ref: made.Task.ID, Name: "app"}})
	}
}

func TestContainersBelongToTheirNodes(t *testing.T) {
	c := newCluster(t)
	n := c.joinAll(4)
	means := func(want Result) {
		t.Helper()
		if got, err := c.s.Task("agent"); want.Err != nil || err != nil || got.ID != want.Task.ID {
			t.Fatalf("the name means %s (%v), want %+v", got.ID, err, want)
		}
	}
	ofWorker := c.container("agent", n[2], true)
	means(ofWorker)
	wantErr(t, c.run("agent", n[2].id).Err, ErrExists, "name agent is taken")
	means(c.run("agent", n[3].id)) // a worker takes no name away
	c.must(Command{StopTask: &StopTask{Ref: "agent", Remove: true}})

	means(c.container("agent", n[0], false))
	wantErr(t, c.container("agent", n[0], false).Err, ErrExists, "name agent is taken")
	wantErr(t, c.container("AGENT", n[0], false).Err, ErrExists, "upper and lower case")
	wantErr(t, c.run("agent", n[3].id).Err, ErrExists, "name agent is taken")
	second := c.container("other", n[1], false)
	c.must(Command{RenameTask: &RenameTask{Ref: second.Task.ID, Name: "agent"}})
	wantErr(t, c.apply(Command{StopTask: &StopTask{Ref: "agent", Remove: true}}).Err, ErrInvalid, "ambiguous")

	// On the default network, a worker's container and a service don't meet.
	c.service(svcSpec("web", 0))
	wantErr(t, c.container("web", n[0], false).Err, ErrExists, "service web has the name")
	hidden := c.container("web", n[2], true)
	if err := errors.Join(hidden.Err, c.container("db", n[2], true).Err); err != nil {
		t.Fatal(err)
	}
	c.service(svcSpec("db", 0))
	a := hidden.Task.Attachments[0]
	e := spec.Endpoint{Node: n[2].id, Task: hidden.Task.ID, TaskName: "web", Network: a.Network, Addrs: a.Addrs}
	open := c.s.Gave(e)
	if e.ByWorker = true; open || !c.s.Gave(e) {
		t.Error("the worker may announce the name to all nodes, or not at all")
	}
	c.checkReplay()
}

func TestContainersBelongedToTheCluster(t *testing.T) {
	c := newClusterAt(t, levels.V0_4, 24)
	n := c.joinAll(2)
	if err := c.container("agent", n[0], false).Err; err != nil {
		t.Fatal(err)
	}
	wantErr(t, c.container("agent", n[1], false).Err, ErrExists, "name agent is taken")
}

func TestBridgesBelongToTheirNodes(t *testing.T) {
	c := newCluster(t)
	n := c.joinAll(3)
	subnet := netip.MustParsePrefix("172.20.0.0/24")
	ofWorker := c.bridge("app", n[2], true, subnet)
	_, err := c.try("web", 1, func(sp *spec.ServiceSpec) { sp.Networks = []spec.NetworkAttachment{on("app")} })
	wantErr(t, err, ErrInvalid, "only workers have one")
	first := c.bridge("app", n[0], false, subnet)
	if got, err := c.s.Network("app"); errors.Join(err, first.Err, ofWorker.Err) != nil || got.ID != first.Network.ID {
		t.Fatalf("the name means %s: %v, %v, %v", got.ID, err, first.Err, ofWorker.Err)
	}
	wantErr(t, c.bridge("app", n[0], false).Err, ErrExists, "exists already")
	wantErr(t, c.bridge("more", n[0], false, subnet).Err, ErrInvalid, "overlaps")
	wantErr(t, c.bridge("default", n[2], true).Err, ErrExists, "exists already")
	wantErr(t, c.apply(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: "app"}}}).Err, ErrExists, "exists")
	restored, err := Restore(c.snapshot())
	if err != nil || len(restored.Networks()) != len(c.s.Networks()) {
		t.Fatal(err)
	}

	// They go with their node, unless a service is on them.
	used := c.bridge("used", n[2], false).Network
	c.service(svcSpec("pinned", 0, "used"))
	c.container("app", n[2], true, on(ofWorker.Network.ID))
	c.must(Command{RemoveNode: &RemoveNode{Ref: n[2].id, Force: true}})
	left := slices.DeleteFunc(c.s.Networks(), func(w spec.Network) bool { return w.Node != n[2].id })
	if len(left) != 1 || left[0].ID != used.ID {
		t.Errorf("the node has left %v", left)
	}
}

// A service is accepted while one of its name ends, and its tasks wait for all of the former ones.
func TestSuccessorWaits(t *testing.T) {
	for _, order := range []string{spec.StartFirst, spec.StopFirst} {
		c := newCluster(t)
		n := c.joinAll(2)
		c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
		c.service(svcSpec("w", 2))
		c.settle()
		n[1].frozen = true
		c.must(Command{RemoveService: &RemoveService{Ref: "w"}})
		next, err := c.try("w", 2, updatePolicy(spec.UpdateConfig{Order: order}))
		if err != nil {
			t.Fatal(err)
		}
		if c.settle(); c.s.Running(next.ID) != 0 {
			t.Errorf("%s: a replica runs beside one of the removed service:\n%s", order, c.dump())
		}
		n[1].frozen = false
		if c.settle(); c.s.Running(next.ID) != 2 {
			t.Errorf("%s: the replicas still wait:\n%s", order, c.dump())
		}
	}
}
