package state

import (
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestEarlierDrainMovesIdleVolumeWhenRepeated(t *testing.T) {
	d := newDisks(t, 2)
	from, to := d.named("n2"), d.named("n1")
	d.avail(to, spec.AvailabilityPause)
	d.scale(d.database("db", 1), 0)
	d.rest()
	d.avail(from, spec.AvailabilityDrain)
	d.rest()
	keepIdleVolumes(d.s)
	d.avail(to, spec.AvailabilityActive)
	d.rest()
	d.wantCopies("data", from)
	d.avail(from, spec.AvailabilityDrain)
	d.rest()
	d.wantCopies("data", to)
}

func TestDrainKeepsStoppedMembersApart(t *testing.T) {
	d := newDisks(t, 2)
	n := d.named("n2")
	d.scale(d.database("ring", 2, perSlot), 0)
	d.rest()
	d.avail(n, spec.AvailabilityDrain)
	d.rest()
	left := d.s.Data().Queued(n.id, d.now)
	if len(left) != 1 || !left[0].Wait.Stalled {
		t.Fatalf("%+v", left)
	}
	d.wantText(left[0].Wait.Text, "n1 has the data of another replica of service ring")
}
