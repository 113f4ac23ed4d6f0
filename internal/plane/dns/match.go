package dns

import (
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// match is what an unqualified name means to an asker on one network.
type match struct {
	network string  // ID
	claims  []claim // none if the name is ambiguous
	rank    rank
	node    string // ID; if set, only what is there
	slot    int    // if set, only the replica in that slot
	members bool   // all replicas, healthy or not
}

// anywhere returns what an unqualified name stands for on all of the asker's networks; with a node, only what is there.
func (z *Zone) anywhere(buf []target, who side, name, node string) ([]target, bool) {
	return z.best(buf, who, func(network string) match { return z.match(who, network, name, node) })
}

// best returns the targets of the match with the lowest rank. Of equal ones it takes the first that has something to show,
// in the order of the asker's interfaces.
func (z *Zone) best(buf []target, who side, on func(network string) match) (targets []target, exists bool) {
	best := match{rank: rankHidden}
	for _, id := range who.asker.Networks {
		m := on(id)
		if m.rank > best.rank || m.rank == best.rank && len(targets) > 0 {
			continue
		}
		if found, ok := z.targets(buf, m); ok {
			best, targets, exists = m, found, true
		}
	}
	if len(targets) > 0 {
		targets = z.encrypted(who, best, targets)
	}
	return targets, exists
}

// on is anywhere for one network.
func (z *Zone) on(buf []target, who side, network, name, node string) ([]target, bool) {
	return z.targets(buf, z.match(who, network, name, node))
}

func (z *Zone) match(who side, network, name, node string) match {
	m, n := match{network: network, rank: rankHidden, node: node}, z.networks[network]
	if n == nil {
		return m
	}
	claims, _ := z.names.get(nameKey{network, name})
	m.claims, m.rank = who.sees(z.nearest(who, network, name, node != "", claims), n, name)
	if m.rank != rankHidden {
		return m
	}
	// NAME.N is the replica in slot N.
	service, slot := cutSlot(name)
	if slot == 0 {
		return m
	}
	claims, _ = z.names.get(nameKey{network, service})
	m.claims, m.rank = who.sees(without(claims, func(c claim) bool { return c.kind != claimService || c.unit.name != service }), n, service)
	m.slot = slot
	return m
}

// cutSlot splits NAME.SLOT. The slot is 0 if the name doesn't end in one.
func cutSlot(name string) (string, int) {
	i := strings.LastIndexByte(name, '.')
	if i < 1 || !isNumber(name[i+1:]) || name[i+1] == '0' {
		return name, 0
	}
	n, err := strconv.Atoi(name[i+1:])
	if err != nil {
		return name, 0
	}
	return name[:i], n
}

// targets appends what a match stands for, and reports whether it exists.
func (z *Zone) targets(out []target, m match) (_ []target, exists bool) {
	switch {
	case len(m.claims) == 0:
		return nil, m.rank != rankHidden
	case m.members:
		return m.allReplicas(out), true
	case m.slot != 0:
		for _, c := range m.claims {
			// Of a replica and the one that follows it, the one that runs.
			out = c.unit.named(out, m.network, m.node, m.slot)
		}
		return out, len(out) > 0
	}
	strong := slices.ContainsFunc(m.claims, func(c claim) bool { return c.kind != claimWeak })
	var starting []target
	for _, c := range m.claims {
		switch {
		case c.kind == claimWeak && strong:
			continue
		case c.kind == claimService && m.node == "" && len(c.unit.vips) > 0:
			out = append(out, target{c.unit.name, m.network, c.unit.answers})
		case c.ofService(): // a service is on every node, with or without a replica
			out = c.unit.named(out, m.network, m.node, 0)
		case m.node != "" && c.ep.node != m.node:
			continue
		// A task's own name is its address for as long as it has one. An alias chooses among those that take new connections.
		case c.kind != claimAlias || c.ep.state == spec.EndpointActive:
			out = append(out, target{c.ep.name, m.network, c.ep.addrs})
		case c.ep.state != spec.EndpointDraining:
			starting = append(starting, target{c.ep.name, m.network, c.ep.addrs})
		}
		exists = true
	}
	if len(out) == 0 {
		out = starting
	}
	return z.trusted(m.network, out), exists
}

// named appends the replicas that a service's name stands for; with a node, what is
// there, with a slot, that one. Those that run and listen nowhere, as workers do,
// count only where no other is.
func (u *unit) named(out []target, network, node string, slot int) []target {
	had := len(out)
	for _, state := range [...]spec.EndpointState{spec.EndpointActive, spec.EndpointIdle} {
		for _, e := range u.eps {
			if e.state == state && e.isAt(node, slot) {
				out = append(out, target{e.name, network, e.addrs})
			}
		}
		if len(out) > had {
			break
		}
	}
	return out
}

// isAt reports whether an endpoint is on a node and in a slot. The zero values stand for any.
func (e *endpoint) isAt(node string, slot int) bool {
	onNode := node == "" || e.node == node
	return onNode && (slot == 0 || e.slot == slot)
}

// trusted leaves out what is on nodes that are suspected to be dead, unless
// nothing else is there.
func (z *Zone) trusted(network string, in []target) []target {
	if len(z.suspect) == 0 || len(in) < 2 {
		return in
	}
	out := slices.DeleteFunc(slices.Clone(in), func(t target) bool {
		c, ok := z.addrs.get(addrKey{network, t.addrs[0]})
		return ok && c.ep != nil && z.suspect[c.ep.node]
	})
	if len(out) == 0 {
		return in
	}
	return out
}
