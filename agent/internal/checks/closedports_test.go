package checks

import (
	"fmt"
	"net"
	"net/netip"
	"testing"
)

func TestPortsAreTracedInBothIPVersions(t *testing.T) {
	var all []net.Addr
	for _, text := range []string{"2001:db8::5/64", "fe80::1/64", "fd53:686f:616c::2/127", "192.0.2.1/24", "198.51.100.7/32"} {
		ip, subnet, _ := net.ParseCIDR(text)
		all = append(all, &net.IPNet{IP: ip, Mask: subnet.Mask})
	}
	if got := fmt.Sprint(otherAddrs(all, netip.MustParseAddr("192.0.2.1"))); got != "[198.51.100.7 2001:db8::5]" {
		t.Errorf("doctor traces at %s", got)
	}
}
