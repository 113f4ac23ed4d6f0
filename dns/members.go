package dns

import (
	"slices"
	"strconv"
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
	for _, onlyOwn := range [...]bool{true, false} {
		for _, id := range a.Networks {
			n := z.networks[id]
			if n == nil {
				continue
			}
			base := strings.TrimSuffix(name, "."+n.name)
			service, slot := cutSlot(base)
			for _, try := range [...]struct {
				name string
				slot int
			}{{name, 0}, {base, 0}, {service, slot}} {
				who := z.sideOf(a, try.name)
				if who.onlyOwn = onlyOwn; onlyOwn && !who.prefers {
					continue
				}
				out, found := z.membersOn(buf, who, id, try.name, try.slot)
				if len(out) > 0 {
					return out, true
				}
				exists = exists || found
			}
		}
		if exists {
			break
		}
	}
	return nil, exists
}

// cutSlot splits NAME.SLOT. The slot is 0 if the name doesn't end in one.
func cutSlot(name string) (string, int) {
	i := strings.LastIndexByte(name, '.')
	if n, err := strconv.Atoi(name[i+1:]); err == nil && i > 0 && n > 0 && strconv.Itoa(n) == name[i+1:] {
		return name[:i], n
	}
	return name, 0
}

// membersOn appends the replicas of the services with a name on one network; with a slot, only that one. A replica
// that drains is left out if its slot has another.
func (z *Zone) membersOn(out []target, who side, network, name string, slot int) (_ []target, exists bool) {
	claims, _ := z.names.get(nameKey{network, name})
	for _, c := range who.sees(claims, name) {
		if c.kind != claimService {
			continue
		}
		exists = true
		for _, e := range c.unit.eps {
			successor := func(o *endpoint) bool { return o.slot == e.slot && o.state != spec.EndpointDraining }
			replaced := e.slot != 0 && e.state == spec.EndpointDraining && slices.ContainsFunc(c.unit.eps, successor)
			if !replaced && (slot == 0 || e.slot == slot) {
				out = append(out, target{e.name, network, e.addrs})
			}
		}
	}
	return out, exists
}
