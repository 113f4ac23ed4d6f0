package overlay

import (
	"cmp"
	"net/netip"
	"strings"

	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// remotes are the ways to a network's endpoints on other nodes.
type remotes struct {
	routes map[netip.Addr]remote
	hops   map[hop]int // how many routes each has
}

type remote struct {
	route Object
	by    hop
}

// hop is a node as the next hop of an IP version.
type hop struct {
	node string
	v6   bool
}

// reaches reports whether there are routes to a node's endpoints.
func reaches(v *spec.View, p spec.Peer) bool {
	return p.ID != v.Self && p.Routed() && p.Number >= 1 && p.Number <= spec.MaxNodes &&
		p.Addr.IsValid() && p.Addr.Is4() == v.Underlay.Addr.Is4()
}

// indexed is a View with its services and endpoints.
type indexed struct {
	*spec.View
	services  *spec.Catalog
	endpoints [2]*spec.Roster // those that may have routes: of living nodes, and of those that are away
}

func index(v *spec.View) indexed {
	return indexed{v, v.AllServices(), [2]*spec.Roster{v.AllEndpoints(), spec.NewRoster(v.Away)}}
}

// claim is an endpoint that says it has an address, with its node.
type claim struct {
	e *spec.Endpoint
	p spec.Peer
}

// claims returns who gets the route to each of some addresses, or to all if only is nil. Addresses that a local task
// has, or that aren't an endpoint's to have, are left out, whatever gossip says.
func claims(v indexed, n *network, only map[netip.Addr]bool) map[netip.Addr]claim {
	out := map[netip.Addr]claim{}
	if n.Driver == spec.DriverBridge {
		return out
	}
	add := func(e *spec.Endpoint, a netip.Addr) {
		if e.Network != n.ID || !n.free(a, v.services) {
			return
		}
		p, ok := v.Peer(e.Node)
		if was, claimed := out[a]; ok && reaches(v.View, p) && (!claimed || better(claim{e, p}, was)) {
			out[a] = claim{e, p}
		}
	}
	for _, r := range v.endpoints {
		for a := range only {
			for _, e := range r.At(n.ID, a) {
				add(e, a)
			}
		}
		if only == nil {
			for _, e := range r.All() {
				for _, a := range e.Addrs {
					add(e, a)
				}
			}
		}
	}
	return out
}

// better tells which of two nodes that claim the same address to believe. One of them is behind: better the one that
// answers, then the one whose task isn't on its way out.
func better(a, b claim) bool {
	return cmp.Or(cmp.Compare(a.p.Liveness, b.p.Liveness), cmp.Compare(drains(a.e), drains(b.e)),
		strings.Compare(a.e.Key(), b.e.Key())) < 0
}

func drains(e *spec.Endpoint) int {
	if e.State == spec.EndpointDraining {
		return 1
	}
	return 0
}

// update derives the routes to some addresses anew, or to all if only is nil, and changes them in a Set.
func (r *remotes) update(in *objects.Set[Object], v indexed, n *network, only map[netip.Addr]bool) {
	claimed := claims(v, n, only)
	lost := func(a netip.Addr) {
		if _, ok := claimed[a]; !ok {
			r.remove(in, a)
		}
	}
	for a := range only {
		lost(a)
	}
	if only == nil {
		for a := range r.routes {
			lost(a)
		}
	}
	for a, c := range claimed {
		route := Route{Netns: n.ns, Dst: host(a), Via: spec.Router(c.p.Number, a.Is6()), Dev: VXLANDev,
			Src: n.gateway(a.Is6()), Onlink: true, MTU: v.PathMTU(n.Network, c.p, a.Is6())}
		if a.Is6() {
			route.Metric = metric6
		}
		if is := (remote{route, hop{c.p.ID, a.Is6()}}); is != r.routes[a] {
			r.remove(in, a)
			r.routes[a] = is
			r.hops[is.by]++
			in.AddBulk(is.route)
		}
	}
}

func (r *remotes) remove(in *objects.Set[Object], a netip.Addr) {
	was, ok := r.routes[a]
	if !ok {
		return
	}
	in.Remove(was.route.Key())
	delete(r.routes, a)
	if r.hops[was.by]--; r.hops[was.by] == 0 {
		delete(r.hops, was.by)
	}
}

// nextHops adds the nodes that a network's packets go to.
func (s *State) nextHops(v *spec.View, n *network, r *remotes) {
	// Replies to a client go back to the node where it entered, which need not have an endpoint.
	all := n.Driver != spec.DriverBridge && published(v, n.ID)
	for _, p := range v.Peers {
		for _, v6 := range []bool{false, true} {
			if r.hops[hop{p.ID, v6}] > 0 || all && (!v6 || n.hasV6) && reaches(v, p) {
				mac := spec.VTEPMAC(p.Number).String()
				s.Add(Neigh{n.ns, VXLANDev, spec.Router(p.Number, v6), mac})
				s.Add(FDB{n.ns, mac, v.Reach(n.Network, p)})
			}
		}
	}
}
