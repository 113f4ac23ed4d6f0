package stack

import (
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/stack/internal/rollout"
	"github.com/shoalnet/shoal/spec"
)

// portMove is a published port or a route that a service gets from another one. The holder is updated to
// give it up just before, which replaces no task. So ports can also be swapped.
type portMove struct {
	holder string
	port   spec.Port // as the taker asks for it
	route  string    // its host and path; empty: the move is of the port
}

// what names the port or the route.
func (m portMove) what() string {
	if m.route != "" {
		return "route " + m.route
	}
	return fmt.Sprintf("port %d/%s", m.port.Published, m.port.Protocol)
}

// take plans a move to a service.
func (v *servicePlan) take(m portMove) {
	v.takes, v.fields = append(v.takes, m), append(v.fields, fmt.Sprintf("takes %s from %s", m.what(), m.holder))
}

// holding is a published port of a service.
type holding struct {
	service     string
	port, asked spec.Port // with its number, and as in the spec
}

// holdings lists the published ports of a service.
func holdings(s *shoalv1.Service) (out []holding) {
	have, _ := api.ToPorts(s.GetPorts()) // the managers have validated both
	asked, _ := api.ToPorts(s.GetSpec().GetPorts())
	for i := range min(len(have), len(asked)) {
		out = append(out, holding{s.GetSpec().GetName(), have[i], asked[i]})
	}
	return out
}

// published returns the ports of all services, by number.
func (c cluster) published() map[uint16][]holding {
	out := map[uint16][]holding{}
	for _, name := range slices.Sorted(maps.Keys(c.services)) {
		for _, h := range holdings(c.services[name]) {
			out[h.port.Published] = append(out[h.port.Published], h)
		}
	}
	return out
}

// givesUp reports whether a port is free once the plan is carried out.
func (p *Plan) givesUp(h holding) bool {
	if p.pruned[h.service] != nil {
		return true
	}
	v := p.services[h.service]
	return v != nil && v.updated && !slices.ContainsFunc(v.want.Ports, func(w spec.Port) bool {
		return w.Clashes(h.port) || w == h.asked
	})
}

// handOver plans how ports and data pass from one service to another.
func (p *Plan) handOver(now cluster) {
	held, givenUp := now.published(), p.routesGivenUp(now)
	pruned, uses := slices.Sorted(maps.Keys(p.pruned)), map[string][]string{}
	for _, name := range pruned {
		uses[name] = exclusive(p.pruned[name].GetSpec())
	}
	for _, v := range p.order {
		if !v.updated {
			continue
		}
		had := exclusive(v.is.GetSpec())
		gains := slices.DeleteFunc(exclusive(api.ServiceSpec(v.want)), func(what string) bool { return slices.Contains(had, what) })
		gains = append(gains, v.gains()...)
		for _, name := range pruned {
			if what := common(gains, uses[name]); what != "" {
				v.follows = append(v.follows, name)
				v.fields = append(v.fields, fmt.Sprintf("starts after %s has ended: both use %s", name, what))
			}
		}
		for _, port := range v.want.Ports {
			for _, h := range held[port.Published] {
				if h.service == v.name || !port.Clashes(h.port) || !p.givesUp(h) || slices.Contains(v.follows, h.service) {
					continue
				}
				v.take(portMove{holder: h.service, port: port})
			}
		}
		p.takeRoutes(v, givenUp, held)
		p.shareNeeds(v)
	}
}

// shareNeeds makes a service wait for the needs of the services whose ports it takes. Otherwise
// a holder that is held back by a failed dependency would lose its port.
func (p *Plan) shareNeeds(v *servicePlan) {
	for _, m := range v.takes {
		holder := p.services[m.holder]
		if holder == nil {
			continue
		}
		for _, n := range holder.needs {
			if !slices.Contains(v.needs, n) && !p.reaches(n, v.name, map[string]bool{}) {
				v.needs = append(v.needs, n)
			}
		}
	}
}

// reaches reports whether a need is a service, or depends on it.
func (p *Plan) reaches(n rollout.Need, service string, seen map[string]bool) bool {
	if n.Service == service || seen[n.Service] {
		return n.Service == service
	}
	seen[n.Service] = true
	return slices.ContainsFunc(p.services[n.Service].needs, func(n rollout.Need) bool { return p.reaches(n, service, seen) })
}

// exclusive names what a service can't share with its successor: two databases destroy the files
// that both write to, and only one program can listen on a port of the node.
func exclusive(s *shoalv1.ServiceSpec) []string {
	out := writtenBy(s.GetTask())
	if slices.ContainsFunc(s.GetNetworks(), func(a *shoalv1.NetworkAttachment) bool { return a.Network == spec.HostNetwork }) {
		out = append(out, "the network "+spec.HostNetwork)
	}
	return out
}

// withoutPorts returns a service as it is after it has given up the ports and routes of moves. It returns
// nil if the service has none of them.
func withoutPorts(s *shoalv1.Service, moves []portMove) *shoalv1.Service {
	var have, asked []spec.Port
	for _, h := range holdings(s) {
		if !slices.ContainsFunc(moves, func(m portMove) bool { return m.holder == h.service && m.port.Clashes(h.port) }) {
			have, asked = append(have, h.port), append(asked, h.asked)
		}
	}
	routes := slices.DeleteFunc(slices.Clone(s.GetSpec().GetRoutes()), func(r *shoalv1.Route) bool {
		return movesRoute(moves, api.ToRoute(r))
	})
	if len(have) == len(s.GetPorts()) && len(routes) == len(s.GetSpec().GetRoutes()) {
		return nil
	}
	out := proto.CloneOf(s)
	out.Spec.Routes = routes
	out.Ports, out.Spec.Ports = api.Ports(have), api.Ports(asked)
	return out
}

// holders returns the services that ports are taken from, each once.
func holders(moves []portMove) (out []string) {
	for _, m := range moves {
		if !slices.Contains(out, m.holder) {
			out = append(out, m.holder)
		}
	}
	return out
}
