package policy

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/reserved"
	"github.com/shoalnet/shoal/spec"
)

// proxyRules returns the rules that let the proxy reach the ports of a service's routes. The proxy applies the
// service's own rules to its clients.
func (n *Network) proxyRules(s *spec.Service) (rules []string) {
	if s.Ingress != n.ID {
		return nil
	}
	ports := map[uint16]bool{}
	for _, r := range s.Spec.Routes {
		ports[r.Port] = true
	}
	for _, port := range slices.Sorted(maps.Keys(ports)) {
		for _, a := range []netip.Addr{reserved.ProxyAddr, reserved.ProxyAddr6} {
			rules = append(rules, spec.Allow{Prefix: netip.PrefixFrom(a, a.BitLen()), Port: port, Protocol: spec.TCP}.String())
		}
	}
	return rules
}
