package election

import (
	"testing"
	"time"
)

func TestNetworkUnderRepair(t *testing.T) {
	c, holder := settled(t, Command, 3)
	c.each(func(in *Input) { in.Repair, in.FarHolder = 7*time.Second, true })
	holder.netSide, holder.in.Services, holder.in.Unreached = 1, 1, 1
	c.run(5 * time.Second)
	holder.netSide, holder.in.Unreached = 0, 0
	c.run(10 * time.Second)
	c.expect(holder, 0)

	c.kill(holder)
	c.run(15 * time.Second)
	c.expectMoved(holder, 9*time.Second)
}

func TestHolderOnALinkIsNeverFar(t *testing.T) {
	c, holder := settled(t, Link, 3)
	c.each(func(in *Input) { in.Repair, in.FarHolder = 7*time.Second, true })
	c.kill(holder)
	c.run(5 * time.Second)
	c.expectMoved(holder, time.Second)
}
