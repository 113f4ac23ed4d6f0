package onnode

import (
	"reflect"
	"testing"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/spec"
)

func TestParentWithASmallerMTU(t *testing.T) {
	w := &Watcher{devices: []device{{Device: spec.Device{Name: "eth0"}, mtu: 1500}, {Device: spec.Device{Name: "eth0.30"}, mtu: 1400}}}
	for _, c := range []struct {
		parent string
		mtu    int
		warns  bool
	}{{"eth0", 0, false}, {"eth0", 1500, false}, {"eth0", 9000, true}, {"eth0.20", 1500, false}, {"eth0.20", 9000, true}, {"eth0.30", 1500, true}} {
		got := w.onParent(spec.Network{Name: "lan", MTU: c.mtu}, c.parent)
		if ok := reflect.DeepEqual(got, doctor.OK("network lan is on device "+c.parent)); ok == c.warns {
			t.Errorf("MTU %d on %s: %+v", c.mtu, c.parent, got)
		}
	}
}
