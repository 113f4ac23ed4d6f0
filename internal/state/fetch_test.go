package state

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// A pull that takes longer than the update's monitor is no failure, and the old replica runs until its end.
func TestSlowImageIsNoFailure(t *testing.T) {
	d := newDisks(t, 1)
	db := d.database("db", 1)
	old, n := d.only(db)
	n.frozen = true
	d.change(db, func(sp *spec.ServiceSpec) {
		sp.Task.Image = "large:2"
		sp.Update = &spec.UpdateConfig{Order: spec.StopFirst, Parallelism: 1, Monitor: time.Second}
	})
	for range 3 {
		d.plan()
		d.pass(60_000)
	}
	if len(d.s.Data().Fetches(n.id)) != 1 || !wanted(d.s.tasks[old.ID]) {
		t.Fatalf("the old replica doesn't wait for the image:\n%s", d.dump())
	}
	n.frozen = false
	d.fetch(n)
	d.rest()
	if now, _ := d.only(db); now.Spec.Image != "large:2" {
		t.Fatalf("the update has not replaced the replica:\n%s", d.dump())
	}
}
