package vip

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/sorted"
	"github.com/shoalnet/shoal/spec"
)

// Memo keeps the last State, so that a change of a service, an endpoint or a node costs only the servers that it
// concerns. The zero Memo is ready.
type Memo struct {
	view indexed
	last State
}

// Desired returns the same as the function Desired.
func (m *Memo) Desired(v *spec.View) State { return m.Update(v, spec.ChangedAll, nil) }

// Update returns Desired of a View that differs from the last one in some parts, and on some networks (see
// spec.View.ChangedOn).
func (m *Memo) Update(view *spec.View, changed spec.Change, networks map[string]bool) State {
	v := index(view)
	if m.view.View == nil || changed.In(spec.ChangedSelf) {
		m.view, m.last = v, State{}.update(v, nil)
		return m.last
	}
	next := State{Complete: v.Complete, Networks: slices.Grow([]Network(nil), len(v.Networks))}
	for _, n := range v.Networks {
		want, ok := m.last.Network(n.ID)
		switch was, _ := m.view.Network(n.ID); {
		case !ok || was.Version != n.Version:
			want = desiredNetwork(v, n, nil)
		case networks[n.ID]:
			p := changedPart(v, m.view, n.ID, changed.In(spec.ChangedPeers))
			want = p.replace(want, desiredNetwork(v, n, p))
		}
		next.Networks = append(next.Networks, want)
	}
	slices.SortFunc(next.Networks, func(a, b Network) int { return strings.Compare(a.ID, b.ID) })
	m.view, m.last = v, next
	return m.last
}

// part is some services and addresses of a network. A nil part is all of them.
type part struct {
	services map[string]bool
	addrs    map[netip.Addr]bool
}

// changedPart returns the part of a network that may differ between two Views in which the network itself is the
// same. nodes is set if they differ in spec.ChangedPeers.
func changedPart(v, was indexed, network string, nodes bool) *part {
	p := &part{services: map[string]bool{}, addrs: map[netip.Addr]bool{}}
	for s := range v.services.Revisions(was.services) {
		p.add(s.ID, s.VIPsOn(network))
	}
	for a := range p.addrs {
		for _, s := range v.services.At(network, a) {
			p.services[s.ID] = true
		}
	}
	// An endpoint counts otherwise when its service, or a virtual IP with its address, comes or goes.
	for _, e := range p.endpoints(v.endpoints, network) {
		p.add(e.Service, e.Addrs)
	}
	moved := false
	for e := range v.endpoints.Differences(was.endpoints) {
		if e.Network == network {
			moved = true
			p.add(e.Service, e.Addrs)
		}
	}
	if nodes {
		p.addPeers(v, was, network)
	}
	for _, s := range v.services.With(spec.Weighted) {
		if nodes || moved && len(s.Spec.Balance.Prefer) > 0 { // each node and each task is a client that counts
			p.services[s.ID] = true
		}
	}
	return p
}

// addPeers adds the network's endpoints on the nodes that differ between two Views.
func (p *part) addPeers(v, was indexed, network string) {
	byID := func(a, b *spec.Peer) int { return strings.Compare(a.ID, b.ID) }
	sorted.Pairs(v.Peers, was.Peers, byID, func(a, b *spec.Peer) {
		if a != nil && b != nil && *a == *b {
			return
		}
		for _, e := range v.endpoints.On(cmp.Or(a, b).ID) {
			if e.Network == network {
				p.add(e.Service, e.Addrs)
			}
		}
	})
}

func (p *part) add(service string, addrs []netip.Addr) {
	if service != "" {
		p.services[service] = true
	}
	for _, a := range addrs {
		p.addrs[a] = true
	}
}

// endpoints returns at least those endpoints of a network that the part depends on. Each service's are in order.
func (p *part) endpoints(all *spec.Roster, network string) (out []*spec.Endpoint) {
	if p == nil {
		return all.All()
	}
	for id := range p.services {
		for _, e := range all.Of(id) {
			if e.Network == network {
				out = append(out, e)
			}
		}
	}
	for a := range p.addrs {
		out = append(out, slices.DeleteFunc(all.At(network, a), func(e *spec.Endpoint) bool { return p.services[e.Service] })...)
	}
	return out
}

// of returns the part's services.
func (p *part) of(services *spec.Catalog) (out []*spec.Service) {
	if p == nil {
		return services.All()
	}
	for id := range p.services {
		if s := services.Get(id); s != nil {
			out = append(out, s)
		}
	}
	return out
}

// replace returns a network with the part as it was derived anew. It shares the lists that stay the same.
func (p *part) replace(n, anew Network) Network {
	n.Locals = p.patch(n.Locals, anew.Locals)
	n.Claimed = p.patch(n.Claimed, anew.Claimed)
	n.Orphans = p.patch(n.Orphans, anew.Orphans)

	var gone []Server
	for a := range p.addrs {
		s, was := n.Server(a)
		if _, is := anew.Server(a); was && !is && p.services[s.Service] {
			gone = append(gone, s)
		}
	}
	n.Servers = sorted.Patch(n.Servers, gone, slices.DeleteFunc(anew.Servers, func(s Server) bool {
		was, ok := n.Server(s.VIP)
		return ok && was.same(s)
	}), func(a, b Server) int { return a.VIP.Compare(b.VIP) })

	for id := range p.services {
		_, was := n.Routed[id]
		if _, is := anew.Routed[id]; was || is {
			n.Routed = p.reroute(n.Routed, anew.Routed)
			break
		}
	}
	return n
}

func (p *part) reroute(was, anew map[string][]Backend) map[string][]Backend {
	out := make(map[string][]Backend, len(was))
	maps.Copy(out, was)
	maps.DeleteFunc(out, func(id string, _ []Backend) bool { return p.services[id] })
	if maps.Copy(out, anew); len(out) == 0 {
		return nil
	}
	return out
}

// patch returns a sorted list that has those of the part's addresses which anew has.
func (p *part) patch(list, anew []netip.Addr) []netip.Addr {
	var remove, add []netip.Addr
	for a := range p.addrs {
		switch was, is := has(list, a), has(anew, a); {
		case was && !is:
			remove = append(remove, a)
		case is && !was:
			add = append(add, a)
		}
	}
	return sorted.Patch(list, remove, add, netip.Addr.Compare)
}
