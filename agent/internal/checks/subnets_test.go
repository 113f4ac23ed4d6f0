package checks

import (
	"fmt"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/spec"
)

// Doctor's advice opens a port to these addresses, so a node that is left out stays cut off.
func TestNodeAddrs(t *testing.T) {
	at := netip.MustParseAddr
	self := &identity.Identity{NodeID: "c", Addr: at("192.0.2.3"),
		Managers: []string{"192.0.2.1:2377", "manager.example:2377", "[2001:db8::1]:2377"}}
	nodes := []spec.Node{{ID: "a", Addr: at("192.0.2.1")}, {ID: "b", Addr: at("192.0.2.2")}, {ID: "c", Addr: at("192.0.2.3")}}
	for name, c := range map[string]struct {
		assigned *assignment.Assignment
		want     string
	}{
		"just started": {nil, "[192.0.2.1 192.0.2.3]"},
		"just joined":  {&assignment.Assignment{}, "[192.0.2.1 192.0.2.3]"},
		"a large cluster, and no network in common": {
			&assignment.Assignment{Assignment: dataplane.Assignment{Large: true, Nodes: nodes}}, "[192.0.2.1 192.0.2.2 192.0.2.3]"},
		"another address for the data path": {
			&assignment.Assignment{Assignment: dataplane.Assignment{Nodes: []spec.Node{{ID: "b", Addr: at("192.0.2.2"), DataPathAddr: at("10.0.0.2")}}}},
			"[10.0.0.2 192.0.2.1 192.0.2.2 192.0.2.3]"},
	} {
		if got := fmt.Sprint(nodeAddrs(*self, c.assigned)); got != c.want {
			t.Errorf("%s: %s, want %s", name, got, c.want)
		}
	}
}

// The route may be that of the machine's only link.
func TestSubnetsKeepRoutes(t *testing.T) {
	lan := []netip.Prefix{netip.MustParsePrefix("10.0.1.0/24")}
	got := subnetFindings([]spec.Network{{Name: "app", Subnets: lan}}, lan, nil)
	if len(got) != 1 || got[0].Hint != "create the network again with another --subnet" {
		t.Errorf("got %+v", got)
	}
}
