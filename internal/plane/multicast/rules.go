package multicast

import (
	"cmp"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// Admission lists the senders whose packets a member gets: those that may connect to it.
type Admission struct {
	Any   []netip.Addr     // with any protocol and port
	Ports []netip.AddrPort // a sender's address, and a UDP port to which it may send
}

// ports are what a sender may reach of a member.
type ports struct {
	any bool
	udp []uint16
}

func (p ports) has(port uint16) bool { return p.any || slices.Contains(p.udp, port) }

// and returns what both allow.
func (p ports) and(o ports) ports {
	if p.any {
		return o
	}
	return ports{udp: slices.DeleteFunc(slices.Clone(p.udp), func(port uint16) bool { return !o.has(port) })}
}

// rules are those of a network's services.
type rules struct {
	network  spec.Network
	services *spec.Catalog
	known    map[[2]string]ports // by the services of sender and member
}

// rulesOn returns nil for a network on which everything is allowed.
func rulesOn(v *spec.View, n spec.Network) *rules {
	services := cmp.Or(v.Ruled, v.AllServices())
	if n.Policy != spec.PolicyDeny &&
		!slices.ContainsFunc(services.With(spec.Guarded), func(s *spec.Service) bool { return s.On(n.ID) }) {
		return nil
	}
	return &rules{network: n, services: services, known: map[[2]string]ports{}}
}

// between returns what the tasks of a service may send to those of another. An empty ID stands for single tasks.
func (r *rules) between(sender, member string) ports {
	if r == nil {
		return ports{any: true}
	}
	p, ok := r.known[[2]string{sender, member}]
	if !ok {
		p = r.decide(sender, member)
		r.known[[2]string{sender, member}] = p
	}
	return p
}

func (r *rules) decide(sender, member string) ports {
	from, fromKnown := r.spec(sender)
	to, toKnown := r.spec(member)
	if !fromKnown || !toKnown {
		return ports{}
	}
	p := ports{any: true}
	if sender == member && sender != "" {
		return p
	}
	if len(from.AllowTo) > 0 {
		p = r.listed(from.AllowTo, to.Name)
	}
	if len(to.AllowFrom) > 0 || r.network.Policy == spec.PolicyDeny {
		p = p.and(r.listed(to.AllowFrom, from.Name))
	}
	return p
}

// spec returns a service's spec, and an empty one for single tasks.
func (r *rules) spec(id string) (_ *spec.ServiceSpec, known bool) {
	if s := r.services.Get(id); s != nil {
		return &s.Spec, true
	}
	return &spec.ServiceSpec{}, id == ""
}

// listed returns what a list of rules allows with the tasks of a service.
func (r *rules) listed(list []string, service string) (p ports) {
	for _, a := range spec.ParseAllows(list) {
		switch {
		case a.Network != r.network.Name && (a.Service == "" || a.Service != service):
		case a.Port == 0:
			return ports{any: true}
		case a.Protocol == "" || a.Protocol == spec.UDP:
			p.udp = append(p.udp, a.Port)
		}
	}
	return p
}

// admissions returns an Admission for the service of each task. Of endpoints with one address, the first counts.
func (r *rules) admissions(tasks []Task, endpoints []*spec.Endpoint) map[string]Admission {
	out := map[string]Admission{}
	for _, t := range tasks {
		if _, done := out[t.Service]; done {
			continue
		}
		var in Admission
		seen := map[netip.Addr]bool{}
		for _, e := range endpoints {
			p := r.between(e.Service, t.Service)
			for _, a := range e.Addrs {
				if seen[a] {
					continue
				}
				if seen[a] = true; p.any {
					in.Any = append(in.Any, a)
				}
				for _, port := range p.udp {
					in.Ports = append(in.Ports, netip.AddrPortFrom(a, port))
				}
			}
		}
		out[t.Service] = in
	}
	return out
}
