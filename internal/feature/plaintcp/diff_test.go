package plaintcp

import (
	"fmt"
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestDesired(t *testing.T) {
	v := &spec.View{Instance: "shoal", Underlay: spec.Underlay{Addr: netip.MustParseAddr("192.0.2.1"), VXLANPort: 4790}, Networks: []spec.Network{
		{ID: "alone", Driver: spec.DriverOverlay, Options: map[string]string{spec.OptICC: "false"}},
		{ID: "bridge", Driver: spec.DriverBridge},
		{ID: "encrypted", Driver: spec.DriverOverlay, Encrypted: true},
		{ID: "internal", Driver: spec.DriverOverlay, Internal: true},
		{ID: "plain", Driver: spec.DriverOverlay},
	}}
	s := Desired(v)
	for _, n := range v.Networks {
		if want := n.ID == "internal" || n.ID == "plain"; s.Has(n.ID) != want {
			t.Errorf("network %s may leave the tunnel: %t, want %t", n.ID, s.Has(n.ID), want)
		}
	}
	if s.At.String() != "192.0.2.1:4790" {
		t.Errorf("the node listens at %s, want the address and port of VXLAN", s.At)
	}
}

func TestDiff(t *testing.T) {
	on := State{At: netip.MustParseAddrPort("192.0.2.1:4789"), Networks: []Network{{ID: "a", Name: "app"}, {ID: "b", Name: "base"}}}
	asked, spoiled := on, on
	asked.Asked, spoiled.Spoiled = true, true
	both := map[string]bool{"a": true, "b": true}
	for _, c := range []struct {
		name string
		want State
		have Observed
		ops  string
		more bool // another pass is due
	}{
		{"off", State{}, Observed{Slow: true}, "[]", false},
		{"cards that offload", on, Observed{}, "[]", false},
		{"slow cards", on, Observed{Slow: true}, "[start plain TCP]", true},
		{"cards that spoil", spoiled, Observed{Running: true, Links: both}, "[look for busy connections]", false},
		{"asked by another node", asked, Observed{}, "[start plain TCP]", true},
		{"asked, and no longer slow", asked, Observed{Running: true, Asking: true, Links: both}, "[stop looking for busy connections]", false},
		{"no Ethernet", on, Observed{Slow: true, Unfit: "tun0"}, "[]", false},
		{"as wanted", on, Observed{Slow: true, Running: true, Asking: true, Links: both}, "[]", false},
		{"a fault", on, Observed{Slow: true, Running: true, Fault: "down", Links: both}, "[restart plain TCP: down]", true},
		{"links", on, Observed{Slow: true, Running: true, Asking: true, Links: map[string]bool{"a": false, "b": false, "c": false}, Absent: []string{"b"}},
			"[give network app plain TCP take plain TCP from network b take plain TCP from network c]", false},
		{"switched off with connections", State{}, Observed{Running: true, Conns: 1}, "[]", true},
		{"switched off", State{}, Observed{Running: true, Links: both}, "[stop plain TCP]", false},
	} {
		if ops, next := (Target{}).Diff(c.want, c.have, time.Now()); fmt.Sprint(ops) != c.ops || next.IsZero() == c.more {
			t.Errorf("%s: %v, next at %v; want %s, and another pass: %t", c.name, ops, next, c.ops, c.more)
		}
	}
}
