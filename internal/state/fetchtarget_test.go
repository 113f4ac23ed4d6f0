package state

import (
	"fmt"
	"maps"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// pulls is a cluster that knows which nodes have which images.
type pulls struct {
	*disks
	has    map[[2]string]bool // by node ID and image
	broken map[string]bool    // by node ID: its pulls fail
	slow   bool               // no pull ends
}

func newPulls(t *testing.T, nodes int) *pulls {
	return &pulls{disks: newDisks(t, nodes), has: map[[2]string]bool{}, broken: map[string]bool{}}
}

// web creates a service without volumes that is replaced stop-first, and waits until it runs.
func (c *pulls) web(name string, replicas, parallelism int, changes ...func(*spec.ServiceSpec)) string {
	sp := svcSpec(name, replicas)
	sp.Task.Image = name + ":1"
	sp.Update = &spec.UpdateConfig{Order: spec.StopFirst, Parallelism: parallelism, FailureAction: spec.FailureContinue}
	sp.Rollback = &spec.UpdateConfig{Order: spec.StopFirst, Parallelism: parallelism}
	for _, change := range changes {
		change(&sp)
	}
	id := c.service(sp).ID
	c.rest()
	for _, t := range c.live(id) {
		c.has[[2]string{t.Node, t.Spec.Image}] = true
	}
	return id
}

func image(name string) func(*spec.ServiceSpec) {
	return func(sp *spec.ServiceSpec) { sp.Task.Image = name }
}

// next is one round. It fails if a replica gets a node that lacks its image while no other replica of its slot runs.
func (c *pulls) next() bool {
	c.Helper()
	ops, at := c.plan()
	for _, op := range ops {
		if op.Kind != OpAssign && op.Kind != OpCreate || op.Node == "" {
			continue
		}
		t := c.s.tasks[op.Task]
		key := [2]string{t.Node, t.Spec.Image}
		if v := c.s.versionOf(t); !c.has[key] && len(v.slot(t.Slot)) > 1 && runningIn(v, t.Slot) == nil {
			c.Fatalf("%s goes to %s, which lacks its image:\n%s", t.Name, c.s.nodeName(t.Node), c.dump())
		}
		c.has[key] = true
	}
	busy := len(ops) > 0
	for _, n := range c.sorted() {
		fetches := c.s.Data().Fetches(n.id)
		if c.slow && slices.ContainsFunc(fetches, func(f Fetch) bool { return !c.has[[2]string{n.id, f.Image}] }) {
			continue
		}
		for _, f := range fetches {
			report := &ReportImage{Node: n.id, Task: f.Task, Now: c.now}
			if c.broken[n.id] {
				report.Failure = "no space left"
			} else {
				c.has[[2]string{n.id, f.Image}] = true
			}
			c.must(Command{ReportImage: report})
		}
		busy = c.step(n) || busy || len(fetches) > 0
	}
	if busy {
		c.pass(20)
	} else {
		c.pass(max(at-c.now, 1))
	}
	return busy || at != 0
}

func (c *pulls) finish() {
	c.Helper()
	for i := 0; c.next(); i++ {
		if i > 1000 {
			c.Fatalf("no rest:\n%s", c.dump())
		}
	}
}

// pulling runs rounds until a node is asked for an image, and returns that node.
func (c *pulls) pulling() *simNode {
	c.Helper()
	for range 10 {
		c.plan()
		for _, n := range c.sorted() {
			if len(c.s.Data().Fetches(n.id)) > 0 {
				return n
			}
		}
	}
	c.Fatalf("no node pulls:\n%s", c.dump())
	return nil
}

// wantImage wants all replicas of a service to run an image, with at most one more on a node than on another.
func (c *pulls) wantImage(id, image string) {
	c.Helper()
	live, want := c.live(id), c.s.Desired(id)
	if len(live) != want || slices.ContainsFunc(live, func(t spec.Task) bool { return t.Spec.Image != image }) {
		c.Fatalf("want %d replicas of %s:\n%s", want, image, c.dump())
	}
	nodes := len(slices.DeleteFunc(slices.Clone(c.s.order), func(n *node) bool { return !assignable(n) }))
	if most := slices.Max(slices.Collect(maps.Values(c.spread(id)))); most > (want+nodes-1)/nodes {
		c.Fatalf("a node has %d of %d replicas:\n%s", most, want, c.dump())
	}
}

func TestSuccessorGoesWhereItsImageIs(t *testing.T) {
	kinds := map[string]func(*spec.ServiceSpec){
		"plain":        func(*spec.ServiceSpec) {},
		"max per node": func(sp *spec.ServiceSpec) { sp.MaxPerNode = (sp.Replicas + 4) / 5 },
		"start-first with a maximum": func(sp *spec.ServiceSpec) {
			sp.MaxPerNode, sp.Update.Order, sp.Rollback.Order = (sp.Replicas+4)/5, spec.StartFirst, spec.StartFirst
		},
		"global": func(sp *spec.ServiceSpec) { sp.Mode, sp.Replicas = spec.ModeGlobal, 0 },
	}
	for name, kind := range kinds {
		for _, size := range [][2]int{{1, 1}, {3, 1}, {3, 2}, {3, 0}, {5, 2}, {7, 0}} {
			t.Run(fmt.Sprintf("%s/%d replicas, parallelism %d", name, size[0], size[1]), func(t *testing.T) {
				c := newPulls(t, 5)
				id := c.web("web", size[0], size[1], kind)
				c.change(id, image("web:2"))
				c.finish()
				c.wantImage(id, "web:2")

				c.crowd(c.nodes[c.live(id)[0].Node]) // the next successor prefers another node
				if err := c.rollBack(id); err != nil {
					t.Fatal(err)
				}
				c.finish()
				c.wantImage(id, "web:1")

				c.join("n6")
				c.containersOn()
				c.finish()
				c.change(id, env("2")) // the image stays, and the new node lacks it
				c.finish()
				c.wantImage(id, "web:1")
			})
		}
	}
}

// The old replica's own load doesn't drive its successor away, so an update with the same image pulls nothing.
func TestSameImageIsNotAwaited(t *testing.T) {
	c := newPulls(t, 5)
	id := c.web("web", 3, 1)
	before := c.spread(id)
	c.slow = true
	c.change(id, env("2"))
	c.finish()
	c.wantVersions(id, map[string]int{"V=2": 3})
	c.wantSpread(id, before)
}

func TestSuccessorsOfDrainAndCanary(t *testing.T) {
	c := newPulls(t, 5)
	id := c.web("web", 3, 2)
	c.avail(c.nodes[c.live(id)[0].Node], spec.AvailabilityDrain)
	c.finish()
	c.wantImage(id, "web:1")

	c.canary(id, 50, image("web:2"))
	c.finish()
	c.canary(id, 50, image("web:3"))
	c.finish()
	if err := c.promote(id); err != nil {
		t.Fatal(err)
	}
	c.finish()
	c.wantImage(id, "web:3")
}

func TestClusterChangesDuringPull(t *testing.T) {
	for name, c := range map[string]struct {
		change func(*pulls, *simNode)
		stays  bool
	}{
		"the node gets more tasks": {func(c *pulls, n *simNode) {
			for range 3 {
				c.run(c.id("load"), n.id)
			}
		}, true},
		"the node is paused":  {func(c *pulls, n *simNode) { c.avail(n, spec.AvailabilityPause) }, false},
		"the node can't pull": {func(c *pulls, n *simNode) { c.broken[n.id] = true }, false},
	} {
		t.Run(name, func(t *testing.T) {
			cl := newPulls(t, 3)
			id := cl.web("web", 1, 1)
			cl.change(id, image("web:2"))
			asked := cl.pulling()
			c.change(cl, asked)
			cl.finish()
			cl.wantImage(id, "web:2")
			if _, n := cl.only(id); (n == asked) != c.stays {
				t.Errorf("the replica runs on %s, and %s was asked first", cl.s.nodeName(n.id), cl.s.nodeName(asked.id))
			}
		})
	}
}

// Services that are updated together don't all choose the node that was idle when they began.
func TestSuccessorsOfManyServicesAreSpread(t *testing.T) {
	c := newPulls(t, 2)
	var ids []string
	for i := range 6 {
		ids = append(ids, c.web(fmt.Sprint("web", i), 1, 1))
	}
	c.join("n3")
	c.containersOn()
	c.slow = true
	for _, id := range ids {
		c.change(id, image(id+":2"))
		c.finish()
	}
	c.slow = false
	c.finish()
	for _, id := range ids {
		c.wantImage(id, id+":2")
	}
	for _, n := range c.s.order {
		if n.live != 2 {
			t.Fatalf("%s has %d of 6 replicas:\n%s", n.Name, n.live, c.dump())
		}
	}
}
