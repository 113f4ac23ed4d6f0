package state

import (
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// planned runs rounds until a plan has an operation of a kind, and returns that operation without applying it.
func (c *cluster) planned(kind OpKind) ScheduleOp {
	c.Helper()
	for range 100 {
		ops, next := Plan(c.s, c.now)
		if i := slices.IndexFunc(ops, func(op ScheduleOp) bool { return op.Kind == kind }); i >= 0 {
			return ops[i]
		}
		c.plan()
		for _, n := range c.sorted() {
			c.step(n)
		}
		c.pass(max(next-c.now, 0))
	}
	c.Fatalf("no plan has %s:\n%s", kind, c.dump())
	return ScheduleOp{}
}

// Commands and reports can be applied between a plan and its entry in the log. Each case plans an operation, and then
// makes it wrong.
func TestOvertakenPlanIsSkipped(t *testing.T) {
	for name, overtake := range map[string]func(d *disks) ScheduleOp{
		"create, but the service was scaled down": func(d *disks) ScheduleOp {
			web := d.service(svcSpec("web", 1))
			op := d.planned(OpCreate)
			d.scale(web.ID, 0)
			return op
		},
		"create, but the service was removed": func(d *disks) ScheduleOp {
			web := d.service(svcSpec("web", 1))
			op := d.planned(OpCreate)
			d.must(Command{RemoveService: &RemoveService{Ref: web.ID}})
			return op
		},
		"create, but the node was drained": func(d *disks) ScheduleOp {
			d.service(svcSpec("web", 1))
			op := d.planned(OpCreate)
			d.avail(d.nodes[op.Node], spec.AvailabilityDrain)
			return op
		},
		"create, but the slot was filled": func(d *disks) ScheduleOp {
			d.service(svcSpec("web", 1))
			op := d.planned(OpCreate)
			d.plan()
			op.Task = d.id("task")
			return op
		},
		"assign, but the node went down": func(d *disks) ScheduleOp {
			op := pendingUntilActive(d)
			d.down(d.nodes[op.Node])
			return op
		},
		"assign, but the task was removed": func(d *disks) ScheduleOp {
			op := pendingUntilActive(d)
			d.scale("web", 0)
			d.plan()
			return op
		},
		"remove, but the service was scaled up again": func(d *disks) ScheduleOp {
			web := d.service(svcSpec("web", 2))
			d.rest()
			d.scale(web.ID, 1)
			op := d.planned(OpRemove)
			d.scale(web.ID, 2)
			return op
		},
		"stop, but the successor has failed": func(d *disks) ScheduleOp {
			web := d.service(startingFirst(svcSpec("web", 1)))
			d.rest()
			d.change(web.ID, func(sp *spec.ServiceSpec) { sp.ForceUpdate++ })
			op := d.planned(OpStop)
			d.fail(d.s.tasks[op.By].whole())
			return op
		},
		"lost, but the node is back": func(d *disks) ScheduleOp {
			web := d.service(svcSpec("web", 1))
			d.rest()
			_, n := d.only(web.ID)
			d.down(n)
			op := d.planned(OpLost)
			d.back(n)
			return op
		},
		"move, but the move was canceled": func(d *disks) ScheduleOp {
			d.database("db", 1)
			d.move("data", "n2")
			d.until(spec.MoveStopping)
			op := d.planned(OpMove)
			d.must(Command{MoveVolume: &MoveVolume{Name: "data", Cancel: true}})
			return op
		},
		"remove the old copy, but the replica has failed on the new one": func(d *disks) ScheduleOp {
			db := d.database("db", 1)
			d.move("data", "n2")
			d.until(spec.MoveStarting)
			op := d.planned(OpMove)
			task, _ := d.only(db)
			d.fail(task)
			return op
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDisks(t, 2)
			op := overtake(d)
			before := d.snapshot()
			if r := d.must(Command{Schedule: &Schedule{Now: d.now, Ops: []ScheduleOp{op}}}); r.Skipped != 1 {
				t.Errorf("%s wasn't skipped", op)
			}
			d.wantUnchanged(before, op.String())
		})
	}
}

// pendingUntilActive returns the assignment of a task of web that had found no node.
func pendingUntilActive(d *disks) ScheduleOp {
	for _, n := range d.sorted() {
		d.avail(n, spec.AvailabilityPause)
	}
	d.service(svcSpec("web", 1))
	d.plan()
	d.avail(d.named("n1"), spec.AvailabilityActive)
	return d.planned(OpAssign)
}

// movedUntil begins a move from n1 to n2, and takes it to a phase one step at a time.
func movedUntil(t *testing.T, phase string) *disks {
	t.Helper()
	d := newDisks(t, 3)
	d.database("db", 1)
	d.move("data", "n2")
	for i := 0; d.lastMove().Phase != phase; i++ {
		if i > 100 {
			t.Fatalf("the move doesn't reach phase %s: %+v", phase, d.lastMove())
		}
		if d.round(); d.lastMove().Phase != phase {
			d.write(d.named("n1"))
			d.sync(d.named("n2"))
		}
	}
	return d
}

// A step can be reported late, twice, or by another node.
func TestMoveTakesOnlyItsNextStep(t *testing.T) {
	for phase, expected := range map[string][]string{
		spec.MoveCopying:   {"n2 " + StepPrecopied, "n2 " + StepFailed},
		spec.MoveStopping:  {"n2 " + StepFailed},
		spec.MoveFinishing: {"n2 " + StepCopied, "n2 " + StepFailed},
		spec.MoveStarting:  nil,
		spec.MoveRemoving:  {"n1 " + StepRemoved, "n1 " + StepKept},
	} {
		for _, node := range []string{"n1", "n2", "n3"} {
			for _, result := range []string{StepPrecopied, StepCopied, StepFailed, StepRemoved, StepKept} {
				d := movedUntil(t, phase)
				steps := []MoveStep{{Move: d.lastMove().ID, Result: result}}
				d.must(Command{ReportVolumes: &ReportVolumes{Node: d.named(node).id, Index: d.s.Index(), Now: d.now, Steps: steps}})
				if now := d.lastMove().Phase; (now != phase) != slices.Contains(expected, node+" "+result) {
					t.Errorf("%s reports %s in phase %s, and the phase is %s", node, result, phase, now)
				}
			}
		}
	}
}

// The state of a recovery may be older than what the nodes have done, so no phase may remove a copy.
func TestRecoveryEndsAMoveInEachPhase(t *testing.T) {
	for phase, want := range map[string]string{
		spec.MoveCopying: spec.MoveFailed, spec.MoveStopping: spec.MoveFailed, spec.MoveFinishing: spec.MoveFailed,
		spec.MoveStarting: spec.MoveDone, spec.MoveRemoving: spec.MoveDone,
	} {
		d := movedUntil(t, phase)
		if _, err := d.s.Recover(d.s.nodes[d.named("n1").id].Node, time.Now(), 0); err != nil {
			t.Fatal(err)
		}
		if m := d.lastMove(); m.Phase != want || m.Leftover != "" {
			t.Errorf("from phase %s: %+v, want %s without a leftover", phase, m, want)
		}
	}
}
