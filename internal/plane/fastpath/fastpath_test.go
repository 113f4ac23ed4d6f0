package fastpath

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

func TestDesired(t *testing.T) {
	v := &spec.View{Instance: "shoal", Networks: []spec.Network{
		{ID: "n2", Name: "web"}, {ID: "n1", Name: "alone", Options: map[string]string{spec.OptICC: "false"}},
	}}
	got := Desired(v).Networks
	if len(got) != 2 || got[0].Name != "alone" || got[0].Fast || got[1].Name != "web" || !got[1].Fast {
		t.Errorf("%+v, want no fast path on network alone only", got)
	}
}

// TestDiff: an operation for each namespace that differs, and none where nothing can be done.
func TestDiff(t *testing.T) {
	want := State{Networks: []Network{{Netns: "a", Name: "a", Fast: true}, {Netns: "b", Name: "b"}}}
	for _, c := range []struct {
		have Network
		ops  int
	}{
		{Network{Netns: "a", Fast: true}, 0},
		{Network{Netns: "a", Fault: "device vx lacks the program"}, 1},
		{Network{Netns: "a"}, 1},
		{Network{Netns: "a", Absent: true}, 0},
		{Network{Netns: "b"}, 0},
		{Network{Netns: "b", Fault: "device vx has filters"}, 1},
		{Network{Netns: "other", Fast: true}, 0},
	} {
		ops := Diff(want, State{Networks: []Network{c.have}})
		if len(ops) != c.ops {
			t.Errorf("with %+v: %v, want %d operations", c.have, ops, c.ops)
		}
		for _, op := range ops {
			if set := op.(Set); set.Want.Netns != c.have.Netns || set.Want.Fast != (c.have.Netns == "a") || set.Why == "" {
				t.Errorf("with %+v: %+v", c.have, set)
			}
		}
	}
}

// TestBypass: only networks whose packets may leave as plain VXLAN over IPv4 use the host bypass.
func TestBypass(t *testing.T) {
	for name, c := range map[string]struct {
		network spec.Network
		node    string
		want    bool
	}{
		"plain":     {spec.Network{}, "192.0.2.1", true},
		"IPv6":      {spec.Network{}, "2001:db8::1", false},
		"encrypted": {spec.Network{Encrypted: true}, "192.0.2.1", false},
		"internal":  {spec.Network{Internal: true}, "192.0.2.1", false},
		"bridge":    {spec.Network{Driver: spec.DriverBridge}, "192.0.2.1", false},
		"icc=false": {spec.Network{Options: map[string]string{spec.OptICC: "false"}}, "192.0.2.1", false},
	} {
		s := Desired(&spec.View{Networks: []spec.Network{c.network}, Underlay: spec.Underlay{Addr: netip.MustParseAddr(c.node), VXLANPort: 4789}})
		if s.Networks[0].Bypass != c.want || s.Underlay.IsValid() != c.want {
			t.Errorf("%s: %+v, want bypass %t", name, s, c.want)
		}
	}
}
