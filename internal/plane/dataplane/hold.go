package dataplane

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// hold returns v for the load balancers. Active endpoints without routes count as starting:
// they have names and get routes, but no new connections. (The endpoints of a node that comes
// back are active at once, before this node has routes to them.) Networks that the overlay
// hasn't created yet are left out, because their virtual IPs have no namespace. held is the
// number of endpoints and networks that this affects.
func hold(v *spec.View, waiting unrouted) (out *spec.View, held int) {
	c, endpoints := *v, v.AllEndpoints()
	c.Networks = slices.DeleteFunc(slices.Clone(v.Networks), func(n spec.Network) bool { return waiting[routeKey{network: n.ID}] != 0 })
	var starting []*spec.Endpoint
	for k := range waiting {
		if e := endpoints.Find(k.task, k.network, k.node); e != nil && e.State == spec.EndpointActive {
			starting = append(starting, new(*e))
			starting[len(starting)-1].State = spec.EndpointStarting
		}
	}
	if held = len(v.Networks) - len(c.Networks) + len(starting); held == 0 {
		return v, 0
	}
	if c.Roster = endpoints.Edit(starting, nil); len(v.Endpoints) > 0 {
		c.Endpoints = c.Roster.Copies()
	}
	return &c, held
}

// routeKey identifies the routes to an endpoint. A task's addresses on one network are added
// and removed together, so the first stands for all.
type routeKey struct {
	network, task, node string
	addr                netip.Addr
}

func routeOf(e *spec.Endpoint) routeKey {
	k := routeKey{network: e.Network, task: e.Task, node: e.Node}
	if len(e.Addrs) > 0 {
		k.addr = e.Addrs[0]
	}
	return k
}

// unrouted are the endpoints of the newest View that the overlay may have no routes to, and the networks that it may
// not have created (keys without a task). Each has the overlay's generation since which all Views have had it.
type unrouted map[routeKey]uint64

// follow takes a View of a generation, which came after another.
func (u unrouted) follow(gen uint64, v, was *spec.View) {
	for _, n := range was.Networks {
		if _, stays := v.Network(n.ID); !stays {
			delete(u, routeKey{network: n.ID})
		}
	}
	for _, n := range v.Networks {
		if _, known := was.Network(n.ID); !known {
			u[routeKey{network: n.ID}] = gen
		}
	}
	for before, now := range v.AllEndpoints().Since(was.AllEndpoints()) {
		if before != nil && now != nil && routeOf(before) == routeOf(now) {
			continue
		}
		if before != nil {
			delete(u, routeOf(before))
		}
		if now != nil {
			u[routeOf(now)] = gen
		}
	}
}
