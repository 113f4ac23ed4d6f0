package vip_test

import (
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/vip"
)

// TestOwners: what fails of a virtual IP is its service's, the rest its network's.
func TestOwners(t *testing.T) {
	a, b := netip.MustParseAddr("10.0.1.2"), netip.MustParseAddr("10.0.1.3")
	want := vip.State{Complete: true, Networks: []vip.Network{{ID: "n1", Name: "app", Servers: []vip.Server{{VIP: a, Service: "s1", Name: "web"}}}}}
	have := vip.State{Networks: []vip.Network{{ID: "n1", Name: "app", Fault: "no table", Servers: []vip.Server{{VIP: b}}}}}
	network := objects.Owner{Kind: objects.Network, ID: "n1", Name: "app"}
	wants := []objects.Owner{network, {Kind: objects.Service, ID: "s1", Name: "web"}, network} // the table, a, b
	ops, _ := vip.Diff(want, have, time.Time{})
	if len(ops) != len(wants) {
		t.Fatalf("%v", ops)
	}
	for i, op := range ops {
		if got := op.(reconcile.Owned).Owner(); got != wants[i] {
			t.Errorf("%s: %+v's, want %+v", op, got, wants[i])
		}
	}
}
