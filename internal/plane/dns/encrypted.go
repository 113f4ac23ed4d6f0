package dns

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// encrypted returns the addresses that the targets of a match have on an encrypted network of the asker, or else the
// targets as they are. So encryption chooses the way to a service or task, and never what a name means.
func (z *Zone) encrypted(who side, plain match, targets []target) []target {
	if from := z.networks[plain.network]; from.encrypted || from.bridge {
		return targets
	}
	for _, id := range who.asker.Networks {
		if n := z.networks[id]; n == nil || !n.encrypted {
			continue
		}
		if m, ok := z.moved(who, plain, id); ok {
			if found, _ := z.targets(nil, m); len(found) > 0 {
				return found
			}
		}
	}
	return targets
}

// moved returns a match on another network. It fails unless the asker reaches all of the match there.
func (z *Zone) moved(who side, m match, network string) (_ match, ok bool) {
	from, to := z.networks[m.network], z.networks[network]
	if self, known := z.units.get(unitKey{who.asker.Service, m.network}); to.isolated || known && self.rules.namesNetwork(from) {
		return m, false
	}
	claims := make([]claim, len(m.claims))
	for i, c := range m.claims {
		claims[i], ok = z.claimOn(c, network)
		if !ok {
			return m, false
		}
		refused := to.denies && !c.unit.rules.admits && c.unit.key.id != who.asker.Service
		if refused || c.unit.rules.namesNetwork(from) {
			return m, false
		}
	}
	m.network, m.claims = network, claims
	return m, true
}

// claimOn returns the claim of the same service or task on another network. It fails while the replicas still join that network.
func (z *Zone) claimOn(c claim, network string) (_ claim, ok bool) {
	was := c.unit
	c.unit, ok = z.units.get(unitKey{was.key.id, network})
	if !ok {
		return c, false
	}
	if c.ofService() {
		return c, c.unit.name != "" && (c.unit.serves() || !was.serves())
	}
	i := slices.IndexFunc(c.unit.eps, func(e *endpoint) bool { return e.task == c.ep.task })
	if i < 0 {
		return c, false
	}
	leaves := c.unit.eps[i].state == spec.EndpointDraining && c.ep.state != spec.EndpointDraining
	c.ep = c.unit.eps[i]
	return c, !leaves
}

func (u *unit) serves() bool {
	return slices.ContainsFunc(u.eps, func(e *endpoint) bool { return e.state == spec.EndpointActive })
}

// rules is the part of a service's network policy that can allow a connection on one network, and refuse it on another.
type rules struct {
	admits   bool     // it lists its clients, so the network's policy doesn't count
	networks []string // that its rules name, in lower case
}

func rulesOf(s *spec.ServiceSpec) rules {
	r := rules{admits: len(s.AllowFrom) > 0}
	for _, a := range spec.ParseAllows(slices.Concat(s.AllowFrom, s.AllowTo)) {
		if a.Network != "" {
			r.networks = append(r.networks, lower(a.Network))
		}
	}
	return r
}

func (r rules) namesNetwork(n *network) bool { return slices.Contains(r.networks, n.name) }
