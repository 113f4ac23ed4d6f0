package dns

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// membersPrefix begins the name of all replicas of a service, healthy or not. Members of a cluster find each other by
// it before their health checks pass.
const membersPrefix = "members."

// members is find for members.NAME and members.NAME.SLOT, each of which may end in a network.
func (z *Zone) members(a *Asker, name string, buf []target) (_ []target, exists bool) {
	name, ok := strings.CutPrefix(name, membersPrefix)
	if !ok {
		return nil, false
	}
	who := z.sideOf(a, name)
	if out, found := z.best(buf, who, func(network string) match { return z.membersOn(who, network, name) }); found {
		return out, true
	}
	for _, id := range a.Networks {
		n := z.networks[id]
		if n == nil {
			continue
		}
		if base, qualified := strings.CutSuffix(name, "."+n.name); qualified {
			if out, found := z.targets(buf, z.membersOn(who, id, base)); found {
				return out, true
			}
		}
	}
	return nil, false
}

// membersOn returns the match of NAME or NAME.SLOT among the services on one network.
func (z *Zone) membersOn(who side, network, name string) match {
	m, n := match{network: network, rank: rankHidden, members: true}, z.networks[network]
	if n == nil {
		return m
	}
	services := func(name string) ([]claim, rank) {
		claims, _ := z.names.get(nameKey{network, name})
		return who.sees(without(claims, func(c claim) bool { return c.kind != claimService }), n, name)
	}
	m.claims, m.rank = services(name)
	if service, slot := cutSlot(name); slot != 0 && m.rank == rankHidden {
		m.claims, m.rank = services(service)
		m.slot = slot
	}
	return m
}

// allReplicas appends the replicas of the match's services. A replica that drains is left out if its slot has another.
func (m match) allReplicas(out []target) []target {
	for _, c := range m.claims {
		for _, e := range c.unit.eps {
			successor := func(o *endpoint) bool { return o.slot == e.slot && o.state != spec.EndpointDraining }
			replaced := e.slot != 0 && e.state == spec.EndpointDraining && slices.ContainsFunc(c.unit.eps, successor)
			if !replaced && e.isAt("", m.slot) {
				out = append(out, target{e.name, m.network, e.addrs})
			}
		}
	}
	return out
}
