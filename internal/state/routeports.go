package state

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	routeoptions "github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// This file decides where routes and published ports can share the numbers 80 and 443.

// maxRouteAddresses is how many floating addresses routes can be bound to. Each needs up to four sockets.
const maxRouteAddresses = 32

// checkProxyPorts returns what keeps the proxy from the ports for some routes, except for the service self.
func (s *State) checkProxyPorts(self string, routes []spec.Route) error {
	names, everywhere := routeoptions.Addresses(routes)
	names = slices.DeleteFunc(names, func(name string) bool { return s.routing.bound[name] > 0 })
	if len(names)+len(s.routing.bound)-min(s.routing.bound[""], 1) > maxRouteAddresses {
		return failf(ErrExhausted, "routes can be bound to %d floating addresses at most: use fewer", maxRouteAddresses)
	}
	for _, number := range []uint16{spec.HTTPPort, spec.HTTPSPort} {
		p := spec.Port{Published: number, Protocol: spec.TCP, Mode: spec.PortIngress}
		if everywhere && s.routing.bound[""] == 0 { // otherwise nothing else has these ports
			if owner := s.publisher(p, self); owner != nil {
				return failf(ErrInUse, "routes need port %d/tcp, which is %w: free that port first, or bind the route to a "+
					"floating address with the option address=NAME", number, owner)
			}
		}
		for _, name := range s.publishers[number] {
			v := s.services[s.svcNames[name]]
			for _, q := range v.Ports {
				if at := floatingOf(s.addresses, q); v.ID != self && q.Published == number && q.TakenByRoutes() && slices.Contains(names, at) {
					return failf(ErrInUse, "routes need port %d/tcp of the address %s, which service %s publishes: "+
						"free that port first", number, at, name)
				}
			}
		}
	}
	return nil
}

// floatingOf returns the name of the only floating address that has a port, or "".
func floatingOf(addresses []spec.Address, p spec.Port) string {
	for _, a := range addresses {
		if p.Addr.IsValid() && slices.Contains(a.Addrs, p.Addr) {
			return a.Name
		}
	}
	return p.Floating
}

// owner describes the routes that need a port at a floating address, or at all for "". It leaves out those of the
// service self, and returns "" for none.
func (x *routing) owner(p spec.Port, floating, self string, services map[string]*service) string {
	if !p.TakenByRoutes() {
		return ""
	}
	p.Floating = floating
	if x.bound[""]+x.bound[p.Floating] == 0 {
		return ""
	}
	first := ""
	for _, v := range services {
		if v.ID != self && !v.removed && (first == "" || v.Spec.Name < first) &&
			slices.ContainsFunc(v.Spec.Routes, func(r spec.Route) bool { return r.Occupies(p) }) {
			first = v.Spec.Name
		}
	}
	if first == "" {
		return ""
	}
	return "used by the routes of service " + first
}

// orRoute returns the other way out for a service whose port the routes use, or "".
func (s *State) orRoute(p spec.Port, self string) string {
	if s.routing.owner(p, floatingOf(s.addresses, p), self, s.services) == "" {
		return ""
	}
	return ", or share it by a route (--route, or x-routes in a stack file)"
}

// checkRouteLevel refuses routes whose options a node would ignore.
func checkRouteLevel(nodes []*node, routes []spec.Route) error {
	for _, r := range routes {
		if level, what := r.NeedsLevel(); level >= levels.V1_0 {
			if err := allNodesKnow(nodes, level, "the "+what+" of route "+r.Name()); err != nil {
				return err
			}
		}
	}
	if !slices.ContainsFunc(routes, func(r spec.Route) bool { return r.Options != "" || r.Host == routeoptions.AnyHost }) {
		return nil
	}
	return allNodesKnow(nodes, levels.V0_4, "the options of routes")
}

// allNodesKnow refuses a setting of a feature level while a node is below that.
func allNodesKnow(nodes []*node, level int, what string) error {
	for _, n := range nodes {
		if n.Level < level && !n.expelled {
			return failf(ErrLevel, "node %s would ignore %s, because its shoal has feature level %d: upgrade or remove "+
				"that node", n.Name, what, n.Level)
		}
	}
	return nil
}
