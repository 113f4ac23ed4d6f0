package spec

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"
)

func TestGatewaysFindTheirSubnets(t *testing.T) {
	subnets := []netip.Prefix{netip.MustParsePrefix("192.0.2.8/29"), netip.MustParsePrefix("2001:db8::/64")}
	for _, c := range []struct {
		given, want  string
		overlay, lan bool // valid there
	}{
		{"", "[]", true, true},
		{"192.0.2.9", "[192.0.2.9]", true, true},
		{"2001:db8::5", "[invalid IP 2001:db8::5]", true, true},
		{"2001:db8::5 192.0.2.9", "[192.0.2.9 2001:db8::5]", true, true},
		{"fe80::1", "[invalid IP fe80::1]", false, true},
		{"198.51.100.1", "[198.51.100.1]", false, true},
		{"127.0.0.1", "[127.0.0.1]", false, false},
		{"224.0.0.1", "[224.0.0.1]", false, false},
		{"192.0.2.9 192.0.2.10", "[192.0.2.9 192.0.2.10]", false, false},
	} {
		var given []netip.Addr
		for _, text := range strings.Fields(c.given) {
			given = append(given, netip.MustParseAddr(text))
		}
		got := PairGateways(subnets, given)
		overlay, lan := true, true
		for i, g := range got {
			if g.IsValid() {
				overlay = overlay && ValidateGateway(g, subnets[i], subnets, false) == nil
				lan = lan && ValidateGateway(g, subnets[i], subnets, true) == nil
			}
		}
		if fmt.Sprint(got) != c.want || overlay != c.overlay || lan != c.lan {
			t.Errorf("%q: got %v, valid on an overlay: %t, on a LAN: %t; want %+v", c.given, got, overlay, lan, c)
		}
	}
}
