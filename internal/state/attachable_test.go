package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestUpgradeKeepsNetworksOfAttachedContainersOpen(t *testing.T) {
	c := newClusterAt(t, levels.V1_2-1, 24)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2 - 1}})
	n := c.joinAll(2)
	for _, name := range []string{"used", "unused"} {
		c.must(Command{CreateNetwork: &CreateNetwork{Network: spec.Network{ID: c.id("net"), Name: name, Asked: &spec.AskedNetwork{}}}})
	}
	guest := c.must(Command{CreateTask: &CreateTask{
		ID: c.id("task"), Name: "guest", Node: n[1].id, Networks: []spec.NetworkAttachment{{Network: "used"}},
		Spec: spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerCNI, ID: "c", Netns: "/run/netns/c"}},
	}}).Task
	for _, x := range n {
		c.runsLevel(x, levels.V1_2)
	}
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2}})
	for name, want := range map[string]bool{"used": true, "unused": false} {
		if w, _ := c.s.Network(name); w.Attachable() != want {
			t.Errorf("network %s: attachable is %v", name, !want)
		}
	}

	closing := Command{UpdateNetwork: &UpdateNetwork{Ref: "used"}}
	wantErr(t, c.apply(closing).Err, ErrInUse, "containers of workers (guest)")
	c.must(Command{StopTask: &StopTask{Ref: guest.ID, Remove: true}})
	c.must(closing)
	if w, _ := c.s.Network("used"); w.Attachable() {
		t.Error("the network is still attachable")
	}
}
