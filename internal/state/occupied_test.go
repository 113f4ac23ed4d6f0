package state

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
	"pgregory.net/rapid"
)

var dataMount = spec.Mount{Type: spec.MountVolume, Source: "data", Target: "/data"}

// database is a service that writes to a volume.
func database(sp *spec.ServiceSpec) {
	sp.Task.Image, sp.Task.Mounts = "postgres", []spec.Mount{dataMount}
}

// containersOn has all nodes run containers.
func (c *cluster) containersOn() {
	c.Helper()
	for _, n := range c.sorted() {
		if c.s.nodes[n.id] == nil {
			continue // removed
		}
		x := c.s.nodes[n.id].Node
		x.Containers = true
		c.must(Command{UpsertNode: &UpsertNode{Node: x}})
	}
}

func databaseCluster(t tb, nodes, replicas int, fn func(*spec.ServiceSpec)) (*cluster, string) {
	c := newCluster(t)
	_, c.strict = t.(*testing.T)
	c.joinAll(nodes)
	c.containersOn()
	sp := svcSpec("db", replicas)
	env("1")(&sp)
	database(&sp)
	if fn != nil {
		fn(&sp)
	}
	v := c.service(sp)
	c.settle()
	return c, v.ID
}

// oneWriter wants no slot to have two tasks that write at once: on one node never, on two
// only while one of them is out of the managers' reach, or just back.
func (c *cluster) oneWriter() {
	c.Helper()
	type place struct {
		service string
		slot    int
		node    string // empty: wherever
	}
	has := map[place]string{}
	for _, n := range c.sorted() {
		for id, st := range n.tasks {
			t := c.s.tasks[id]
			if st.State.Ended() || st.State < spec.TaskPreparing || t == nil || !t.Spec.WritesNode() {
				continue
			}
			at := []place{{t.Service, t.Slot, n.id}}
			if t.Status.State != spec.TaskLost && c.s.nodes[n.id].Status != spec.NodeDown {
				at = append(at, place{t.Service, t.Slot, ""})
			}
			for _, p := range at {
				if o := has[p]; o != "" {
					c.Fatalf("tasks %s and %s have the volume at once\n%s", o, t.Name, c.dump())
				}
				has[p] = t.Name
			}
		}
	}
}

// TestOneWriter: whatever replaces a replica that writes to a volume or a directory of its
// node, the old one has ended before the new one is made.
func TestOneWriter(t *testing.T) {
	for _, mount := range []spec.Mount{dataMount, {Type: spec.MountBind, Source: "/srv/db", Target: "/data"}} {
		for what, do := range map[string]func(c *cluster, id string){
			"update": func(c *cluster, id string) { c.change(id, env("2")) },
			"update, policy": func(c *cluster, id string) {
				c.change(id, func(sp *spec.ServiceSpec) {
					env("2")(sp)
					sp.Update = &spec.UpdateConfig{Parallelism: 0, Order: spec.StartFirst}
				})
			}, // as older command lines send it
			"force": func(c *cluster, id string) { c.change(id, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) },
			"rollback": func(c *cluster, id string) {
				c.change(id, env("2"))
				c.settle()
				c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
			},
			"drain": func(c *cluster, id string) { c.avail(c.nodes[c.live(id)[0].Node], spec.AvailabilityDrain) },
			"rebalance": func(c *cluster, id string) {
				c.join("n9")
				c.containersOn()
				c.must(Command{UpdateService: &UpdateService{Ref: id, Rebalance: true}})
			},
			"restart": func(c *cluster, id string) { c.fail(c.live(id)[0]) },
			"scale":   func(c *cluster, id string) { c.scale(id, 0); c.plan(); c.scale(id, 3) },
			"twice": func(c *cluster, id string) { // while the new one has not come up
				c.change(id, env("2"))
				for range 5 {
					c.round()
				}
				c.change(id, env("3"))
			},
			"removed and made again": func(c *cluster, id string) {
				n := c.nodes[c.live(id)[0].Node]
				c.down(n)
				c.must(Command{RemoveService: &RemoveService{Ref: id}})
				for range 8 { // the others' tasks end
					c.round()
				}
				sp := svcSpec("db", 3)
				database(&sp)
				c.service(sp)
				c.back(n)
			},
			"node away": func(c *cluster, id string) {
				at := c.live(id)[0].Node
				c.down(c.nodes[at])
				for range 3 {
					c.round()
				}
				c.back(c.nodes[at])
				for _, n := range c.sorted() {
					if n.id != at {
						c.avail(n, spec.AvailabilityDrain)
					}
				}
			},
		} {
			c, id := databaseCluster(t, 3, 3, func(sp *spec.ServiceSpec) { sp.Task.Mounts = []spec.Mount{mount} })
			do(c, id)
			c.watch(c.oneWriter)
			if id = c.s.svcNames["db"]; len(c.live(id)) != 3 {
				t.Errorf("%s: %d replicas run\n%s", what, len(c.live(id)), c.dump())
			}
			c.checkReplay(len(c.log) / 2)
		}
	}
}

// TestOrderByMounts: which order holds, as inspect shows it, and whether it does.
func TestOrderByMounts(t *testing.T) {
	writes, reads, own := []spec.Mount{dataMount}, []spec.Mount{dataMount}, []spec.Mount{{Type: spec.MountVolume, Target: "/data"}, {Type: spec.MountTmpfs, Target: "/tmp"}}
	reads[0].ReadOnly = true
	asked := &spec.UpdateConfig{Parallelism: 1, Order: spec.StartFirst, Overlap: true}
	stop := &spec.UpdateConfig{Parallelism: 1, Order: spec.StopFirst}
	for _, k := range []struct {
		what             string
		before, after    []spec.Mount
		update, rollback *spec.UpdateConfig
		order, back      string
		least            int // replicas that run
	}{
		{"volume", writes, writes, nil, nil, spec.StopFirst, spec.StopFirst, 0},
		{"read-only", reads, reads, nil, nil, spec.StartFirst, spec.StartFirst, 1},
		{"the task's own", own, own, nil, nil, spec.StartFirst, spec.StartFirst, 1},
		{"gets it", nil, writes, nil, nil, spec.StopFirst, spec.StopFirst, 0},
		{"loses it", writes, nil, nil, nil, spec.StartFirst, spec.StartFirst, 1},
		{"start-first is asked for", writes, writes, asked, nil, spec.StartFirst, spec.StartFirst, 1},
		{"for updates alone", writes, writes, asked, stop, spec.StartFirst, spec.StopFirst, 1},
		{"as older versions stored it", writes, writes, &spec.UpdateConfig{Order: spec.StartFirst}, &spec.UpdateConfig{Order: spec.StartFirst}, spec.StopFirst, spec.StopFirst, 0},
		{"stop-first is asked for", nil, nil, stop, nil, spec.StopFirst, spec.StopFirst, 0},
	} {
		c, id := databaseCluster(t, 1, 1, func(sp *spec.ServiceSpec) { sp.Task.Mounts, sp.Update, sp.Rollback = k.before, k.update, k.rollback })
		c.change(id, func(sp *spec.ServiceSpec) { env("2")(sp); sp.Task.Mounts = k.after })
		sp := c.s.services[id].Spec
		if up, back := sp.UpdatePolicy().Order, sp.RollbackPolicy().Order; up != k.order || back != k.back {
			t.Errorf("%s: order %s, of rollbacks %s, want %s and %s", k.what, up, back, k.order, k.back)
		}
		least := 1
		c.watch(func() { least = min(least, len(c.live(id))) })
		if c.wantVersions(id, map[string]int{"V=2": 1}); least != k.least {
			t.Errorf("%s: %d replicas ran at least, want %d", k.what, least, k.least)
		}
	}
}

// TestSlowEnd: a program that takes its whole grace period keeps its successor waiting, and
// the update is not taken to have failed.
func TestSlowEnd(t *testing.T) {
	c, id := databaseCluster(t, 2, 1, func(sp *spec.ServiceSpec) { sp.Update = &spec.UpdateConfig{Monitor: time.Second} })
	n := c.nodes[c.live(id)[0].Node]
	c.change(id, env("2"))
	n.frozen = true
	for range 50 {
		c.plan()
		c.pass(10_000)
		c.oneWriter()
		for _, o := range c.sorted() {
			c.step(o)
		}
	}
	n.frozen = false
	c.watch(c.oneWriter)
	c.wantUpdate(id, spec.UpdateCompleted, "")
	c.wantVersions(id, map[string]int{"V=2": 1})

	// Its node says that it has ended, and not yet that nothing is left of it.
	x := c.live(id)[0]
	c.nodes[x.Node].frozen = true
	c.fail(x)
	for range 10 {
		c.round()
	}
	for _, o := range c.s.Tasks(TaskFilter{Service: id}) {
		if o.ID != x.ID && o.Node != "" {
			t.Errorf("%s has a node before %s is released", o.Name, x.Name)
		}
	}
	c.nodes[x.Node].frozen = false
	c.settle()
	c.wantVersions(id, map[string]int{"V=2": 1})
}

// TestLostTwice: of two tasks of a slot that were lost with their node, the one that is not
// taken back ends, and keeps nobody waiting.
func TestLostTwice(t *testing.T) {
	c, id := databaseCluster(t, 1, 1, func(sp *spec.ServiceSpec) { sp.Task.Mounts = nil })
	n := c.sorted()[0]
	c.change(id, env("2"))
	c.round()
	c.down(n)
	c.round()
	c.back(n)
	c.change(id, func(sp *spec.ServiceSpec) { database(sp); env("3")(sp) })
	c.watch(c.oneWriter)
	c.wantVersions(id, map[string]int{"V=3": 1})
}

// TestRandomWriters: no slot has two writers, whatever happens, and all come to run.
func TestRandomWriters(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		mode := rapid.SampledFrom([]string{"", "", spec.ModeGlobal, spec.ModeReplicatedJob}).Draw(t, "mode")
		replicas := rapid.IntRange(1, 4).Draw(t, "replicas")
		c, id := databaseCluster(t, rapid.IntRange(1, 4).Draw(t, "nodes"), replicas, func(sp *spec.ServiceSpec) {
			if sp.Mode = mode; mode == spec.ModeGlobal {
				sp.Replicas = 0
			}
		})
		node := func(t *rapid.T) *simNode { return rapid.SampledFrom(c.sorted()).Draw(t, "node") }
		do := func(f func(t *rapid.T)) func(*rapid.T) {
			return func(t *rapid.T) {
				f(t)
				for range rapid.IntRange(0, 6).Draw(t, "rounds") {
					c.round()
					c.oneWriter()
				}
			}
		}
		n := 1
		t.Repeat(map[string]func(*rapid.T){
			"update": do(func(t *rapid.T) { n++; c.change(id, env(fmt.Sprint(n))) }),
			"force":  do(func(t *rapid.T) { c.change(id, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ }) }),
			"mount": do(func(t *rapid.T) {
				c.change(id, func(sp *spec.ServiceSpec) {
					if sp.Task.Mounts = nil; rapid.Bool().Draw(t, "on") {
						sp.Task.Mounts = []spec.Mount{dataMount}
					}
				})
			}),
			"rollback":  do(func(t *rapid.T) { c.apply(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}}) }),
			"rebalance": do(func(t *rapid.T) { c.apply(Command{UpdateService: &UpdateService{Ref: id, Rebalance: true}}) }),
			"scale": do(func(t *rapid.T) {
				k := rapid.IntRange(0, 4).Draw(t, "to")
				c.apply(Command{UpdateService: &UpdateService{Ref: id, Replicas: &k}})
			}),
			"avail": do(func(t *rapid.T) {
				c.avail(node(t), rapid.SampledFrom([]string{"active", "pause", "drain"}).Draw(t, "avail"))
			}),
			"down":   do(func(t *rapid.T) { c.down(node(t)) }),
			"back":   do(func(t *rapid.T) { c.back(node(t)) }),
			"freeze": do(func(t *rapid.T) { x := node(t); x.frozen = !x.frozen }),
			"fail": do(func(t *rapid.T) {
				if ts := c.live(id); len(ts) > 0 {
					if x := rapid.SampledFrom(ts).Draw(t, "task"); c.nodes[x.Node].up {
						c.fail(x)
					}
				}
			}),
			"time": do(func(t *rapid.T) { c.pass(rapid.Int64Range(1, 60_000).Draw(t, "ms")) }),
		})
		for _, n := range c.sorted() {
			n.frozen = false
			c.back(n)
			c.avail(n, spec.AvailabilityActive)
		}
		c.change(id, func(sp *spec.ServiceSpec) { database(sp); sp.ForceUpdate++ })
		c.watch(c.oneWriter)
		want := c.s.services[id].Spec.Replicas
		if mode == spec.ModeGlobal {
			want = len(c.nodes)
		}
		if got := c.live(id); len(got) != want || slices.ContainsFunc(got, func(x spec.Task) bool { return len(x.Spec.Mounts) != 1 }) {
			t.Fatalf("%d replicas run, want %d\n%s", len(got), want, c.dump())
		}
		c.checkReplay(len(c.log) / 2)
	})
}
