package spec

import (
	"fmt"
	"net"
	"net/netip"
	"strings"
)

// ParseAddr parses an IP address as people write it: an IPv6 address may be in brackets.
// An IPv4 address in IPv6 form (::ffff:192.0.2.1) is returned as IPv4.
func ParseAddr(s string) (netip.Addr, error) {
	if strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r == 0x7f }) { // a zone could have any
		return netip.Addr{}, fmt.Errorf("%q is not an IP address", s)
	}
	if in, ok := strings.CutPrefix(s, "["); ok && strings.HasSuffix(in, "]") {
		a, err := netip.ParseAddr(strings.TrimSuffix(in, "]"))
		if err == nil && a.Is6() {
			return a.Unmap(), nil
		}
	}
	a, err := netip.ParseAddr(s)
	return a.Unmap(), err
}

// Family names the IP version of an address: "IPv4" or "IPv6".
func Family(a netip.Addr) string {
	if a.Is6() && !a.Is4In6() {
		return "IPv6"
	}
	return "IPv4"
}

// EndpointMAC returns the MAC address of a task's interface that has asked for none. It is locally administered,
// and carries the last four octets of the interface's first address, so that it is stable.
func EndpointMAC(a netip.Addr) string {
	b := a.As16()
	return net.HardwareAddr{0x06, 0x53, b[12], b[13], b[14], b[15]}.String()
}
