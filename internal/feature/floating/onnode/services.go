package onnode

import (
	"slices"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/model/routing"
	"github.com/shoalnet/shoal/spec"
)

// reach is which services and nodes a node reaches.
type reach struct {
	here, anywhere map[string]bool // IDs of the services with a ready replica
	broken         bool            // most living nodes are unreachable over VXLAN
}

func reachOf(v *spec.View) reach {
	r := reach{here: map[string]bool{}, anywhere: map[string]bool{}}
	if v == nil {
		return r
	}
	dark, probed := map[string]bool{}, 0
	for _, p := range v.Peers {
		if p.ID != v.Self && p.Liveness == spec.PeerAlive && p.Answers {
			if probed++; p.Dark {
				dark[p.ID] = true
			}
		}
	}
	r.broken = 2*len(dark) > probed
	for _, e := range v.AllEndpoints().All() {
		if e.State == spec.EndpointActive && !dark[e.Node] {
			if r.anywhere[e.Service] = true; e.Node == v.Self {
				r.here[e.Service] = true
			}
		}
	}
	return r
}

// serves counts the services of an address that the node would answer. proxy tells whether its proxy serves.
func (r reach) serves(a spec.Address, services []*spec.Service, proxy bool) election.Input {
	in := election.Input{Broken: r.broken}
	own := func(answers bool) {
		if answers {
			in.Serves++
		} else {
			in.Refuses++
		}
	}
	routes := false
	for _, s := range services {
		has := func(mode string) bool {
			return slices.ContainsFunc(s.Ports, func(p spec.Port) bool {
				return p.Mode == mode && !p.Addr.IsValid() && (p.Floating == "" || p.Floating == a.Name)
			})
		}
		bound, unbound := routing.Addresses(s.Spec.Routes)
		routed := unbound || slices.Contains(bound, a.Name)
		routes = routes || routed
		local := has(spec.PortLocal)
		everywhere := local || routed || has(spec.PortIngress)
		// In mode host, and with Egress alone, a service only draws the address to its nodes. Other nodes may not know it.
		if r.here[s.ID] && (everywhere || has(spec.PortHost) || s.Spec.Egress == a.Name) {
			in.Replicas++
		}
		if local {
			own(r.here[s.ID])
		}
		if everywhere {
			if in.Services++; !r.anywhere[s.ID] {
				in.Unreached++
			}
		}
	}
	if routes {
		own(proxy)
	}
	return in
}
