package vxlan

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/overlay"
)

// TestUnderlayMTU: the MTU is that of the routes to the other nodes, wherever the node's address is.
func TestUnderlayMTU(t *testing.T) {
	needKernel(t)
	for _, f := range []struct{ flag, self, peer, other, gateway0, gateway1 string }{
		{"-4", "198.51.100.1", "198.51.100.2", "198.51.100.3", "192.0.2.9", "192.0.3.9"},
		{"-6", "fd00:100::1", "fd00:100::2", "fd00:100::3", "fd00:2::9", "fd00:3::9"},
	} {
		m := machines(t, 1)[0]
		names := strings.NewReplacer("SELF", f.self, "PEER", f.peer, "OTHER", f.other, "GW0", f.gateway0, "GW1", f.gateway1)
		ip := func(lines string) {
			for line := range strings.SplitSeq(names.Replace(lines), ";") {
				if line != "" {
					run(t, "ip %s -n %s %s", f.flag, m.ns, line)
				}
			}
		}
		ip("link set lo up;link add u1 mtu 1400 type veth peer p1 mtu 9000;link set u1 up;link set p1 up;addr add SELF dev lo")
		ip(fmt.Sprintf("route add GW0/%[1]d dev u0;route add GW1/%[1]d dev u1", netip.MustParseAddr(f.self).BitLen()))
		for _, c := range []struct{ what, do, peers, want string }{
			{"alone, without routes", "", "SELF", "0 []"},
			{"alone", "route add default via GW1", "SELF", "1400 [u1]"},
			{"address on lo", "route add PEER via GW0", "SELF PEER", "1500 [u0]"},
			{"a further node by another device", "", "SELF PEER OTHER", "1400 [u0 u1]"},
			{"no route to that one", "route add unreachable OTHER", "SELF PEER OTHER", "1500 [u0]"},
			{"the device's MTU changes", "link set u0 mtu 1460", "SELF PEER", "1460 [u0]"},
			{"the route has an MTU", "route replace PEER via GW0 mtu 1300", "SELF PEER", "1300 [u0]"},
			{"several next hops", "route del PEER;route add PEER nexthop via GW0 nexthop via GW1", "SELF PEER", "1400 [u0 u1]"},
			{"a rule for the node's address", "route add PEER via GW0 table 7;rule add from SELF table 7", "SELF PEER", "1460 [u0]"},
			{"all routes are withdrawn", "rule del from SELF table 7;route del default;route del PEER", "SELF PEER", "1460 [u0]"},
			{"alone, with the address on a device", "addr del SELF dev lo;addr add SELF dev p1", "SELF", "9000 [p1]"},
			{"another device sends", "route add PEER via GW1", "SELF PEER", "1400 [u1]"},
		} {
			ip(c.do)
			var want overlay.State
			want.Add(overlay.Underlay{Addr: netip.MustParseAddr(f.self), Peers: names.Replace(c.peers)})
			have, err := m.d.Observe(t.Context(), want)
			if got := fmt.Sprint(have.UnderlayMTU, m.d.UnderlayDevices()); err != nil || got != c.want || m.d.UnderlayMTU() != have.UnderlayMTU {
				t.Errorf("ip %s, %s: %s, %v; want %s", f.flag, c.what, got, err, c.want)
			}
		}
	}
}
