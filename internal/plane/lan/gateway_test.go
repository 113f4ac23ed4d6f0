package lan

import (
	"net/netip"
	"slices"
	"testing"
	"time"
)

func TestGatewayOutsideTheSubnetGetsARouteFirst(t *testing.T) {
	onBench(t, "", func(b *bench) {
		gateway := netip.MustParseAddr("198.51.100.1")
		b.want.Ports[0].Network.Gateways = []netip.Addr{gateway}
		b.run(2 * time.Second)
		routes := b.links[eth0].Routes
		to := slices.IndexFunc(routes, func(r Route) bool { return r.Dst == single(gateway) })
		via := slices.IndexFunc(routes, func(r Route) bool { return r.Via == gateway })
		if to < 0 || via < to {
			b.Errorf("the routes are %v; want one to the gateway, and then one through it", routes)
		}
	})
}
