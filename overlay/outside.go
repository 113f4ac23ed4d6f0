package overlay

import "github.com/shoalnet/shoal/spec"

// outside routes the stand-ins of a network's outside servers to the host, which translates them.
func (s *State) outside(v indexed, n *network) {
	if n.Internal {
		return
	}
	for _, service := range v.services.With(spec.Backed) {
		for _, e := range v.endpoints[0].Of(service.ID) {
			if e.Network != n.ID || e.Node != v.Self || !e.IsOutside() {
				continue
			}
			for _, a := range e.Addrs {
				route := Route{Netns: n.ns, Dst: host(a), Dev: OutDev, Onlink: true}
				if route.Via, _ = n.Egress(); a.Is6() {
					route.Via, _ = n.Egress6()
					route.Metric = metric6
				}
				if n.free(a, v.services) && len(v.endpoints[0].At(n.ID, a))+len(v.endpoints[1].At(n.ID, a)) == 1 {
					s.Add(route)
				}
			}
		}
	}
}
