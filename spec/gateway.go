package spec

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// ValidateGateway reports why an address can't be the gateway of subnet, which is one of all. On a LAN, the gateway is
// a real router. That may have a link-local IPv6 address, or an address outside the block that a hoster has assigned.
func ValidateGateway(gateway netip.Addr, subnet netip.Prefix, all []netip.Prefix, onLAN bool) error {
	if subnet.Contains(gateway) {
		return nil
	}
	router := gateway.IsGlobalUnicast() || gateway.Is6() && gateway.IsLinkLocalUnicast()
	sameVersion := gateway.Is4() == subnet.Addr().Is4() && !gateway.Is4In6() && gateway.Zone() == ""
	if onLAN && router && sameVersion && !(Network{Subnets: all}).Contains(gateway) {
		return nil
	}
	return fmt.Errorf("gateway %s is not in subnet %s", gateway, subnet)
}

// PairGateways returns the gateways in the order of their subnets, with the zero Addr for a subnet that has none. A gateway
// belongs to the subnet that contains it, or else to the first free one of its IP version. If a gateway fits no subnet,
// the list stays as it is, and validation rejects it.
func PairGateways(subnets []netip.Prefix, gateways []netip.Addr) []netip.Addr {
	out, left := make([]netip.Addr, len(subnets)), slices.Clone(gateways)
	sameVersion := func(s netip.Prefix, g netip.Addr) bool { return s.Addr().BitLen() == g.BitLen() }
	for _, fits := range []func(netip.Prefix, netip.Addr) bool{netip.Prefix.Contains, sameVersion} {
		for i, s := range subnets {
			j := slices.IndexFunc(left, func(g netip.Addr) bool { return fits(s, g) })
			if j >= 0 && !out[i].IsValid() {
				out[i] = left[j]
				left = slices.Delete(left, j, j+1)
			}
		}
	}
	if len(left) > 0 || slices.Equal(out[:len(gateways)], gateways) {
		return gateways
	}
	return out
}

// FarGateways returns the gateways that lie in none of the subnets, of a network on the LAN or a config-only network.
func (n Network) FarGateways() (out []netip.Addr) {
	add := func(subnets []netip.Prefix, gateways []netip.Addr) {
		for _, g := range gateways {
			if g.IsValid() && !(Network{Subnets: subnets}).Contains(g) {
				out = append(out, g)
			}
		}
	}
	if n.OnLAN() {
		add(n.Subnets, n.Gateways)
	}
	for _, c := range n.Configs {
		add(c.Subnets, c.Gateways)
	}
	slices.SortFunc(out, netip.Addr.Compare)
	return slices.Compact(out)
}

// LANLevel returns the feature level that a node needs to put tasks on a network of the LAN.
func (n Network) LANLevel() int {
	if len(n.FarGateways()) > 0 {
		return levels.V1_1
	}
	return levels.V0_4
}
