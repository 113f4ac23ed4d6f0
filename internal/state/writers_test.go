package state

import (
	"errors"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

func singleWriter(sp *spec.ServiceSpec) { sp.Task.SingleWriter = true }

// writerSpec returns a service whose replica writes to a directory that all nodes share.
func writerSpec(name string) spec.ServiceSpec {
	sp := svcSpec(name, 1)
	sp.Task.Image, sp.Task.Mounts = "postgres", []spec.Mount{{Type: spec.MountBind, Source: "/nfs/db", Target: "/data"}}
	singleWriter(&sp)
	return sp
}

// cutWriter returns a cluster whose service db has lost the worker with its replica. That still runs.
func cutWriter(t *testing.T, edit func(*spec.ServiceSpec)) (c *cluster, id string, lost *simNode) {
	c = newCluster(t)
	nodes := c.joinAll(3)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
	c.containersOn()
	c.avail(nodes[0], spec.AvailabilityPause) // the last manager can't be removed
	sp := writerSpec("db")
	if edit != nil {
		edit(&sp)
	}
	id = c.service(sp).ID
	c.settle()
	lost = c.nodes[c.live(id)[0].Node]
	c.down(lost)
	return c, id, lost
}

// writing returns the tasks whose programs run on their nodes, whatever the managers believe.
func (c *cluster) writing() (ids []string) {
	for _, n := range c.sorted() {
		for id, st := range n.tasks {
			if st.State >= spec.TaskStarting && !st.State.Ended() {
				ids = append(ids, id)
			}
		}
	}
	return ids
}

// runOut lets the leases run out that the leader may end, and has the shims kill their tasks.
func (c *cluster) runOut() {
	_, silent := c.s.Leases().All()
	end := &EndLeases{}
	for _, l := range silent {
		end.Tasks = append(end.Tasks, l.Task)
		if n := c.nodes[l.Node]; n != nil && n.tasks[l.Task].State != 0 && !n.tasks[l.Task].State.Ended() {
			n.tasks[l.Task] = spec.TaskStatus{State: spec.TaskFailed}
		}
	}
	c.must(Command{EndLeases: end})
}

// wantWaiting fails unless only the old writer runs, and a pending task says why it waits.
func (c *cluster) wantWaiting(text string) {
	c.Helper()
	for _, t := range c.s.tasks {
		if t.Node == "" && t.Status.Cause.Code == cause.WaitsForWriter && strings.Contains(t.Status.Message, text) &&
			len(c.writing()) == 1 {
			return
		}
	}
	c.Fatalf("%v write, and no task waits with %q\n%s", c.writing(), text, c.dump())
}

func TestReplacementWaitsForLease(t *testing.T) {
	recreate := func(name string) func(*cluster, string, *simNode) {
		return func(c *cluster, id string, _ *simNode) {
			c.must(Command{RemoveService: &RemoveService{Ref: id}})
			c.settle()
			c.service(writerSpec(name))
		}
	}
	for name, do := range map[string]func(c *cluster, id string, lost *simNode){
		"nothing":  func(*cluster, string, *simNode) {},
		"update":   func(c *cluster, id string, _ *simNode) { c.change(id, env("2")) },
		"drain":    func(c *cluster, _ string, n *simNode) { c.avail(n, spec.AvailabilityDrain) },
		"node rm":  func(c *cluster, _ string, n *simNode) { c.must(Command{RemoveNode: &RemoveNode{Ref: n.id}}) },
		"scale":    func(c *cluster, id string, _ *simNode) { c.scale(id, 0); c.settle(); c.scale(id, 1) },
		"recreate": recreate("db"),
		"rename":   recreate("other"),
		"rollback": func(c *cluster, id string, _ *simNode) {
			c.change(id, env("2"))
			c.settle()
			c.must(Command{UpdateService: &UpdateService{Ref: id, Rollback: true}})
		},
		"flag off, and start-first": func(c *cluster, id string, _ *simNode) {
			c.change(id, func(sp *spec.ServiceSpec) { sp.Task.SingleWriter, sp.Task.Mounts = false, nil })
		},
		"node rm, svc rm and create": func(c *cluster, id string, n *simNode) {
			c.must(Command{RemoveNode: &RemoveNode{Ref: n.id}})
			recreate("db")(c, id, n)
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, id, lost := cutWriter(t, nil)
			c.settle()
			do(c, id, lost)
			c.settle()
			c.wantWaiting("its lease runs out 30s after the last renewal")
			if v := c.s.services[id]; v != nil && v.Update.Paused() {
				t.Errorf("the wait has failed the update: %s", v.Update.Message)
			}
			c.runOut()
			c.settle()
			if w := c.writing(); len(w) != 1 || c.s.tasks[w[0]].Node == lost.id {
				t.Errorf("%v write after the lease's end\n%s", w, c.dump())
			}
			c.checkReplay(len(c.log) / 2)
		})
	}
}

func TestWriterOutlastsShortCut(t *testing.T) {
	c, id, lost := cutWriter(t, nil)
	old := c.writing()[0]
	c.settle()
	if got := c.s.Leases().Verdict(old, lost.id, false); got != LeaseGranted {
		t.Errorf("verdict %d for a node that is down", got)
	}
	c.back(lost)
	c.settle()
	if live := c.live(id); len(live) != 1 || live[0].ID != old || len(c.s.writers.leases) != 1 {
		t.Errorf("the replica didn't go on\n%s", c.dump())
	}
}

// TestNoLeaseAfterItsEnd: a node that boots with its cached assignment asks for the lease of a replaced task.
func TestNoLeaseAfterItsEnd(t *testing.T) {
	c, _, lost := cutWriter(t, nil)
	old := c.writing()[0]
	if got := c.s.Leases().Verdict(old, c.sorted()[0].id, true); got != LeaseOver {
		t.Errorf("verdict %d for another node's task", got)
	}
	c.runOut()
	c.back(lost)
	if got := c.s.Leases().Verdict(old, lost.id, true); got != LeaseOver {
		t.Errorf("verdict %d after the end", got)
	}
}

// TestNodeLostBeforeRelease: the replica has failed, and its node goes before it has released it.
func TestNodeLostBeforeRelease(t *testing.T) {
	c, id, lost := cutWriter(t, nil)
	lost.tasks[c.writing()[0]] = spec.TaskStatus{State: spec.TaskFailed}
	c.reportAll(lost)
	c.settle()
	c.runOut()
	if c.settle(); len(c.live(id)) != 1 {
		t.Errorf("no replica runs\n%s", c.dump())
	}
}

func TestWriterAfterTaskWithoutLease(t *testing.T) {
	c, id, lost := cutWriter(t, func(sp *spec.ServiceSpec) { sp.Task.SingleWriter = false })
	sp := writerSpec("db")
	if r := c.apply(Command{UpdateService: &UpdateService{Ref: id, Spec: &sp}}); !errors.Is(r.Err, ErrInUse) {
		t.Errorf("the flag is turned on with %v", r.Err)
	}
	c.must(Command{RemoveService: &RemoveService{Ref: id}})
	c.settle()
	id = c.service(sp).ID
	c.settle()
	c.runOut()
	c.settle()
	c.wantWaiting("has no lease and may still run on")
	c.must(Command{RemoveNode: &RemoveNode{Ref: lost.id}})
	if c.settle(); len(c.live(id)) != 1 {
		t.Errorf("no replica runs after the node's removal\n%s", c.dump())
	}
}

func TestWriterAfterRecovery(t *testing.T) {
	c, _, lost := cutWriter(t, nil)
	old := c.writing()[0]
	s, err := Restore(c.snapshot())
	if err == nil {
		_, err = s.Recover(s.nodes[c.sorted()[0].id].Node, time.Unix(2e9, 0), 0)
	}
	if err != nil {
		t.Fatal(err)
	}
	if start, run := s.Leases().Verdict(old, lost.id, true), s.Leases().Verdict(old, lost.id, false); start != LeaseLater ||
		run != LeaseGranted {
		t.Errorf("verdict %d for a start, and %d for a renewal", start, run)
	}
	if _, silent := s.Leases().All(); len(silent) != 2 {
		t.Errorf("time ends %v", silent)
	}
}

func TestWriterConflicts(t *testing.T) {
	c, id, _ := cutWriter(t, nil)
	for want, edit := range map[string]func(*spec.ServiceSpec){
		"update order stop-first":   func(sp *spec.ServiceSpec) { sp.Update = &spec.UpdateConfig{Order: spec.StartFirst} },
		"rollback order stop-first": func(sp *spec.ServiceSpec) { sp.Rollback = &spec.UpdateConfig{Order: spec.StartFirst} },
		"use 4s to 1h":              func(sp *spec.ServiceSpec) { sp.Task.WriterLease = time.Second },
		"without single-writer":     func(sp *spec.ServiceSpec) { sp.Task.SingleWriter, sp.Task.WriterLease = false, time.Minute },
	} {
		sp := writerSpec("db")
		edit(&sp)
		if r := c.apply(Command{UpdateService: &UpdateService{Ref: id, Spec: &sp}}); r.Err == nil ||
			!strings.Contains(r.Err.Error(), want) {
			t.Errorf("got %v, want %q", r.Err, want)
		}
	}
	err := c.tryCanary(id, 10, func(sp *spec.ServiceSpec) { sp.Task.SingleWriter, sp.Task.Mounts = false, nil })
	if err == nil || !strings.Contains(err.Error(), "single writer") {
		t.Errorf("a canary: %v", err)
	}
}

// TestNeverTwoWriters: whatever users and nodes do, one program runs at most. In the end one does.
func TestNeverTwoWriters(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := newCluster(t)
		c.strict = false
		nodes := c.joinAll(3)
		c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
		c.containersOn()
		c.service(writerSpec("db"))
		node := func(t *rapid.T) *simNode { return rapid.SampledFrom(nodes).Draw(t, "node") }
		update := func(u UpdateService) { u.Ref = "db"; c.apply(Command{UpdateService: &u}) }
		back := func(n *simNode) {
			if c.s.nodes[n.id] != nil {
				c.back(n)
				c.reportAll(n)
			}
		}
		t.Repeat(map[string]func(*rapid.T){
			"round":    func(*rapid.T) { c.round() },
			"rounds":   func(*rapid.T) { c.round(); c.round(); c.round() },
			"down":     func(t *rapid.T) { c.down(node(t)) },
			"back":     func(t *rapid.T) { back(node(t)) },
			"run out":  func(*rapid.T) { c.runOut() },
			"scale":    func(t *rapid.T) { update(UpdateService{Replicas: new(rapid.IntRange(0, 1).Draw(t, "replicas"))}) },
			"rollback": func(*rapid.T) { update(UpdateService{Rollback: true}) },
			"update": func(*rapid.T) {
				sp := writerSpec("db")
				env(c.id("env"))(&sp)
				update(UpdateService{Spec: &sp})
			},
			"availability": func(t *rapid.T) {
				a := rapid.SampledFrom([]string{spec.AvailabilityDrain, spec.AvailabilityActive}).Draw(t, "availability")
				c.apply(Command{UpdateNode: &UpdateNode{Ref: node(t).id, Availability: &a}})
			},
			"node rm": func(t *rapid.T) { c.apply(Command{RemoveNode: &RemoveNode{Ref: node(t).id, Force: true}}) },
			"recreate": func(*rapid.T) {
				c.apply(Command{RemoveService: &RemoveService{Ref: "db"}})
				c.apply(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: writerSpec("db")}})
			},
			"": func(t *rapid.T) {
				if w := c.writing(); len(w) > 1 {
					t.Fatalf("%v write\n%s", w, c.dump())
				}
			},
		})
		back(nodes[0])
		c.avail(nodes[0], spec.AvailabilityActive)
		c.settle()
		c.apply(Command{CreateService: &CreateService{ID: c.id("svc"), Spec: writerSpec("db")}})
		update(UpdateService{Replicas: new(1)})
		c.runOut()
		if c.settle(); len(c.writing()) != 1 && c.s.svcNames["db"] != "" {
			t.Fatalf("%v write in the end\n%s", c.writing(), c.dump())
		}
	})
}

// A node may die after it has reported the end of a removed service's task, and before it has released it.
func TestSuccessorDoesNotWaitForADeadNode(t *testing.T) {
	for _, singleWriter := range []bool{true, false} {
		c := newCluster(t)
		c.joinAll(3)
		c.must(Command{RaiseLevel: &RaiseLevel{Level: Level}})
		c.containersOn()
		sp := writerSpec("db")
		sp.Task.SingleWriter, sp.Task.Mounts = singleWriter, nil
		id := c.service(sp).ID
		c.settle()
		old := c.live(id)[0]
		c.must(Command{RemoveService: &RemoveService{Ref: id}})
		for range 5 {
			if !c.s.tasks[old.ID].Status.State.Ended() {
				c.round()
			}
		}
		if task := c.s.tasks[old.ID]; !task.Status.State.Ended() || !task.holds() {
			t.Fatalf("the old task isn't between its end and its release:\n%s", c.dump())
		}
		c.down(c.nodes[old.Node])
		id = c.service(sp).ID
		c.runOut()
		c.settle()
		if len(c.live(id)) != 1 {
			t.Errorf("single writer %v: the new service doesn't run:\n%s", singleWriter, c.dump())
		}
	}
}
