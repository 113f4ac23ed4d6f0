package policy

import (
	"net/netip"

	"github.com/shoalnet/shoal/internal/reserved"
	"github.com/shoalnet/shoal/internal/routing"
	"github.com/shoalnet/shoal/spec"
)

// proxyRules returns the rules that let the proxy reach the ports of a service's routes. The proxy applies the
// service's own rules to its clients.
func (n *Network) proxyRules(s *spec.Service) (rules []string) {
	if !s.EntersBy(n.ID) {
		return nil
	}
	for _, port := range routing.Ports(s.Spec.Routes) {
		for _, a := range []netip.Addr{reserved.ProxyAddr, reserved.ProxyAddr6} {
			rules = append(rules, spec.Allow{Prefix: netip.PrefixFrom(a, a.BitLen()), Port: port, Protocol: spec.TCP}.String())
		}
	}
	return rules
}
