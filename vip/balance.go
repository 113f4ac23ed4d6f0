package vip

import (
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// Policy is how a Server selects the backend of a new connection.
type Policy struct {
	Mode     string        // of spec.Balance; empty: in turn
	Affinity time.Duration // for how long a client keeps its backend; 0: it does not
}

// Unknown (observed only) is the Policy of a server that has none of Shoal's, or another
// version's.
var Unknown = Policy{Mode: "unknown"}

// String returns "" for the default.
func (p Policy) String() string {
	s := p.Mode
	if p.Affinity > 0 {
		s = strings.TrimSpace(s + " client-ip=" + p.Affinity.String())
	}
	return s
}

func policyOf(b spec.Balance) Policy {
	p := Policy{Mode: b.Mode, Affinity: b.Affinity}
	if p.Mode == spec.BalanceTurn {
		p.Mode = ""
	}
	return p
}

// maxSlots bounds the sum of a server's weights, but for one that has more backends.
const maxSlots = 1024

// overload is how many times its share of all clients a place's replicas carry: see near.
const overload = 2

// taker is an endpoint that may get new connections.
type taker struct {
	addr   netip.Addr
	node   string
	canary bool
}

// chooser knows what the servers of one network are chosen by.
type chooser struct {
	v         *spec.View
	endpoints *spec.Roster
	network   string
	// tasks counts the network's endpoints by node, and of by service and node; made when first
	// needed.
	tasks map[string]int
	of    map[string]map[string]int
}

// weigh returns the weights of those that get new connections from this node: at least one, if
// there is one in all. It depends on the View alone, and so is the same on all nodes of one place.
func (c *chooser) weigh(s *spec.Service, all []taker) map[netip.Addr]int {
	b := s.Spec.Balance
	out := make(map[netip.Addr]int, len(all))
	if b.Weight == "" && len(b.Prefer) == 0 {
		for _, t := range all {
			out[t.addr] = 1
		}
		return out
	}
	weight := func(t taker) int { return c.v.Labels.Weight(b.Weight, t.node) }
	if !slices.ContainsFunc(all, func(t taker) bool { return weight(t) > 0 }) {
		weight = func(taker) int { return 1 } // rather than refuse connections
	}
	for _, t := range c.near(s, all, weight) {
		if w := weight(t); w > 0 {
			out[t.addr] = w
		}
	}
	reduce(out)
	return out
}

// near returns the replicas at the first place of the service's preferences that has some which
// can carry this place's clients; all replicas if there is no such place.
//
// They can if none of them gets more than overload times what it would get if all clients of the
// network were balanced over all replicas. Clients are the network's tasks of other services, and
// each living node if the service has published ports or routes.
func (c *chooser) near(s *spec.Service, all []taker, weight func(taker) int) []taker {
	if len(s.Spec.Balance.Prefer) == 0 {
		return all
	}
	clients := c.clients(s)
	for _, p := range s.Spec.Balance.Prefer {
		place := func(node string) string {
			if p == spec.PreferNode {
				return node
			}
			return c.v.Labels[p][node]
		}
		here := place(c.v.Self)
		if here == "" {
			continue
		}
		var local []taker
		var has, total, from, anywhere int
		for _, t := range all {
			w := weight(t)
			total += w
			if place(t.node) == here {
				has += w
				local = append(local, t)
			}
		}
		for node, n := range clients {
			anywhere += n
			if place(node) == here {
				from += n
			}
		}
		if has > 0 && from*total <= overload*has*anywhere {
			return local
		}
	}
	return all
}

// clients counts by node those that may connect to a service.
func (c *chooser) clients(s *spec.Service) map[string]int {
	if c.tasks == nil {
		c.tasks, c.of = map[string]int{}, map[string]map[string]int{}
		for _, e := range c.endpoints.All() {
			if e.Network != c.network || e.State == spec.EndpointDraining {
				continue
			}
			if c.of[e.Service] == nil {
				c.of[e.Service] = map[string]int{}
			}
			c.tasks[e.Node]++
			c.of[e.Service][e.Node]++
		}
	}
	out := make(map[string]int, len(c.tasks))
	for node, n := range c.tasks {
		out[node] = n - c.of[s.ID][node]
	}
	published := slices.ContainsFunc(s.Ports, func(p spec.Port) bool { return p.Mode == spec.PortIngress })
	if s.EntersBy(c.network) && (published || len(s.Spec.Routes) > 0) {
		for _, p := range c.v.Peers {
			if p.Liveness == spec.PeerAlive || p.ID == c.v.Self {
				out[p.ID]++
			}
		}
		for _, id := range c.v.Entries {
			out[id]++
		}
	}
	return out
}

// reduce makes weights as small as they can be with the same ratios, and approximates these
// where their sum would be too large.
func reduce(ws map[netip.Addr]int) {
	divide(ws)
	total := sum(ws)
	if total <= maxSlots {
		return
	}
	// Each backend keeps a slot, so the small weights are rounded up and the others get fewer slots.
	exact, limit := maps.Clone(ws), max(maxSlots, len(ws))
	for slots := maxSlots; sum(ws) > limit; slots = max(0, slots-(sum(ws)-limit)) {
		for a, w := range exact {
			ws[a] = max(1, w*slots/total)
		}
	}
}

// divide divides weights by their greatest common divisor.
func divide(ws map[netip.Addr]int) {
	div := 0
	for _, w := range ws {
		for a := w; a != 0; {
			div, a = a, div%a
		}
	}
	for a := range ws {
		ws[a] /= max(div, 1)
	}
}
