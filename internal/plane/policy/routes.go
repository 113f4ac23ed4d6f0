package policy

import (
	"net/netip"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// proxyRules returns the rules that let the proxy reach a service with routes. Its slots limit it to their ports, also
// to a former one during an update. The proxy applies the service's own rules to its clients.
func (n *Network) proxyRules(s *spec.Service) (rules []string) {
	if len(s.Spec.Routes) == 0 || !s.EntersBy(n.ID) {
		return nil
	}
	for _, a := range []netip.Addr{reserved.ProxyAddr, reserved.ProxyAddr6} {
		rules = append(rules, spec.Allow{Prefix: netip.PrefixFrom(a, a.BitLen())}.String())
	}
	return rules
}
