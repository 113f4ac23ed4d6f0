package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestRemoveNetworkWhileNodeIsDown(t *testing.T) {
	c := newCluster(t)
	nodes := c.joinAll(3)
	old, shared := c.network("app", "10.5.0.0/24"), c.network("shared", "10.6.0.0/24")
	c.service(svcSpec("web", 3, "app", "shared"))
	c.settle()
	own := c.run("own", nodes[2].id, spec.NetworkAttachment{Network: "app"}).Task
	c.settle()
	c.down(nodes[2])
	c.settle()
	remove := Command{RemoveNetwork: &RemoveNetwork{Ref: "app"}}
	wantErr(t, c.apply(remove).Err, ErrInUse, "service web")
	c.must(Command{RemoveService: &RemoveService{Ref: "web"}})
	wantErr(t, c.apply(remove).Err, ErrInUse, "which is down: start the node, or remove the task with 'shoal rm -f own'")
	c.must(Command{StopTask: &StopTask{Ref: own.ID, Remove: true}})
	wantErr(t, c.apply(remove).Err, ErrEnding, "(ending)") // the tasks of the other nodes
	c.settle()
	c.level = levels.V0_2
	wantErr(t, c.apply(remove).Err, ErrEnding, "(ending)")
	c.level = Level
	c.must(remove)

	inUse := func() int { return c.s.networks[shared.ID].spaces[0].InUse() }
	if n := inUse(); n != 2 {
		t.Errorf("%d addresses of the other network are held, want the lost task's and the virtual IP", n)
	}
	if again := c.network("app", "10.5.0.0/24"); again.VNI == old.VNI {
		t.Errorf("the new network has VNI %d again", old.VNI)
	}
	c.service(svcSpec("web", 3, "app"))
	c.settle()
	cut := len(c.log)
	c.back(nodes[2])
	c.settle()
	if len(c.s.removed) > 0 || inUse() > 0 || len(c.live(c.s.svcNames["web"])) != 3 {
		t.Errorf("after the node's return:\n%s", c.dump())
	}
	c.checkReplay(cut)
}

// TestRemoveNetworkThatServiceLeft: the lost task of a service that has moved to another network is no obstacle.
func TestRemoveNetworkThatServiceLeft(t *testing.T) {
	c := newCluster(t)
	nodes := c.joinAll(2)
	c.network("old", "")
	c.network("new", "")
	sp := svcSpec("agent", 0, "old")
	sp.Mode = spec.ModeGlobal
	c.service(sp)
	c.settle()
	c.down(nodes[1])
	c.settle()
	c.respec("agent", func(sp *spec.ServiceSpec) { sp.Networks = []spec.NetworkAttachment{{Network: "new"}} })
	c.settle()
	c.must(Command{RemoveNetwork: &RemoveNetwork{Ref: "old"}})
	c.back(nodes[1])
	c.settle()
	live := c.live(c.s.svcNames["agent"])
	if len(live) != 2 || len(live[0].Attachments) != 1 || len(live[1].Attachments) != 1 {
		t.Errorf("after the node's return:\n%s", c.dump())
	}
}
