package state

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// lostJob returns a job whose only task ran on a node that has gone down.
func lostJob(t *testing.T, level int, edit func(*spec.ServiceSpec)) (*disks, *service) {
	d := disksAt(t, level, 2)
	sp := jobSpec("mail", 1, 0)
	edit(&sp)
	v := d.s.services[d.service(sp).ID]
	d.rest()
	d.down(d.nodes[v.tasks[0].Node])
	return d, v
}

func TestALostTaskHoldsUpANewDefinition(t *testing.T) {
	d, v := lostJob(t, levels.Current, env("1"))
	d.change(v.ID, env("2"))
	d.rest()
	if len(d.live(v.ID)) != 0 {
		t.Fatalf("two runs work side by side:\n%s", d.dump())
	}
	d.back(d.nodes[v.tasks[0].Node])
	d.rest()
	d.wantVersions(v.ID, map[string]int{"V=2": 1})
}

func TestTheEndOfALeaseFreesAJob(t *testing.T) {
	d, v := lostJob(t, levels.Current, func(sp *spec.ServiceSpec) { sp.Task.SingleWriter, sp.Task.WriterLease = true, time.Minute })
	d.rest()
	if len(d.live(v.ID)) != 0 {
		t.Fatalf("two runs work side by side:\n%s", d.dump())
	}
	d.must(Command{EndLeases: &EndLeases{Tasks: []string{v.tasks[0].ID}}})
	d.rest()
	if len(d.live(v.ID)) != 1 {
		t.Fatalf("the job isn't retried:\n%s", d.dump())
	}
}
