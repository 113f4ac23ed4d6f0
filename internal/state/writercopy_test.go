package state

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// A copy of the writer's machine boots, and reports the end of a program that still runs on the original.
func TestInferredEndFreesNoLease(t *testing.T) {
	for _, inferred := range []bool{true, false} {
		c, id, lost := cutWriter(t, nil)
		old := c.writing()[0]
		c.status(lost, spec.NodeReady)
		end := spec.TaskStatus{State: spec.TaskFailed, At: c.now, Released: true, Inferred: inferred}
		c.must(Command{ReportTasks: &ReportTasks{Node: lost.id, Now: c.now, Tasks: map[string]spec.TaskStatus{old: end}}})
		c.pass(60_000)
		if next := c.assignOnly(id); next.ID == old || (next.Node != "") == inferred {
			t.Fatalf("inferred: %t; the newest task is on node %q\n%s", inferred, next.Node, c.dump())
		}
		if !inferred {
			continue
		}
		c.wantWaiting("has booted without seeing its end")
		if got := c.s.Leases().Verdict(old, lost.id, false); got != LeaseOver {
			t.Errorf("the original may renew its lease: verdict %d", got)
		}
		c.runOut()
		delete(lost.tasks, old)
		lost.up = true
		c.settle()
		if w := c.writing(); len(w) != 1 || w[0] == old {
			t.Errorf("%v write after the lease's end\n%s", w, c.dump())
		}
	}
}

func TestLeaseHasOneHolder(t *testing.T) {
	c, id, _ := cutWriter(t, nil)
	old := c.writing()[0]
	c.must(Command{HoldLease: &HoldLease{Task: old, Holder: "copy"}})
	if got := c.s.Leases().Holder(old); got == "copy" || got == "" {
		t.Errorf("a task that has run got the holder %q", got)
	}
	c.settle()
	c.runOut()
	next := c.assignOnly(id)
	for _, holder := range []string{"original", "copy"} {
		c.must(Command{HoldLease: &HoldLease{Task: next.ID, Holder: holder}})
	}
	if got := c.s.Leases().Holder(next.ID); got != "original" {
		t.Errorf("the holder is %q", got)
	}
	c.checkReplay(len(c.log) / 2)
}
