package state

import (
	"errors"
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestGatewayOutsideTheSubnetOfALAN(t *testing.T) {
	c, _ := lanCluster(t)
	n := spec.Network{ID: c.id("net"), Name: "far", Driver: spec.DriverMacvlan, Options: map[string]string{spec.OptParent: "eth0"},
		Subnets: []netip.Prefix{netip.MustParsePrefix("198.51.100.8/30")}, Gateways: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}
	if err := checkGatewayLevel(n, levels.V1_0); !errors.Is(err, ErrLevel) {
		t.Errorf("below its level: %v", err)
	}
	c.must(Command{CreateNetwork: &CreateNetwork{Network: n}})
	if got := c.s.netLevel([]spec.NetworkAttachment{{Network: n.ID}}); got != levels.V1_1 {
		t.Errorf("its tasks need nodes of level %d", got)
	}
	v := c.service(svcSpec("web", 2, "far")) // as many as the subnet has addresses
	c.settle()
	c.wantSpread(v.ID, map[string]int{"n1": 2})
}
