package overlay

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/sorted"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// Memo keeps the parts of the last State, so that a change on another node costs only the routes to
// the addresses that it concerns. The zero Memo is ready.
type Memo struct {
	view    indexed
	self    spec.Peer
	nets    map[string]*network // by ID; nil: nothing is kept
	local   State               // networks and tasks of this node
	remotes map[string]*remotes // by network
	routes  objects.Set[Object] // of all remotes
	others  objects.Set[Object] // what is for nodes, on whichever network
	last    State

	entrances map[spec.Entrance]bool

	listed, sorted []netip.AddrPort // View.Agents
	unlisted       []netip.AddrPort // agents of Peers that aren't listed
	v4             bool
	text           string
}

// Desired returns the same as the function Desired.
func (m *Memo) Desired(v *spec.View) State { return m.Update(v, spec.ChangedAll, nil) }

// Update returns Desired of a View that differs from the last one in some parts, and on some
// networks (see spec.View.ChangedOn).
func (m *Memo) Update(v *spec.View, changed spec.Change, networks map[string]bool) State {
	s := State{Overhead: spec.VXLANOverhead(v.Underlay.Addr), UnderlayMTU: v.Underlay.MTU, Owners: map[string]objects.Owner{}, PortOwners: map[string]objects.Owner{},
		Handovers: map[string]Handover{}}
	self, ok := v.Peer(v.Self)
	if !ok || self.Number < 1 || self.Number > spec.MaxNodes || !v.Underlay.Addr.IsValid() {
		m.nets = nil
		return s
	}
	s.Complete = v.Complete
	s.Owners[""] = objects.Owner{Kind: objects.Node}
	now := index(v)
	s.encryption(now, self)
	s.path(v, self)
	s.trial(v, self)
	s.members(v, m)

	before := m.nets
	whole := before == nil || self != m.self || changed.In(spec.ChangedSelf)
	var vips map[netip.Addr]bool
	if !whole {
		vips = revisedVIPs(now.services, m.view.services)
	}
	anew := whole || changed.In(spec.ChangedNetworks|spec.ChangedSandboxes) || attached(v.Sandboxes, vips)
	entrances := v.Entrances()
	anew = anew || !maps.Equal(entrances, m.entrances)
	m.entrances = entrances
	if anew {
		m.makeLocal(v, now.services, self, s)
	}
	m.routes = m.routes.Copy()
	for id, r := range m.remotes {
		if m.nets[id] == nil {
			for a := range r.routes {
				r.remove(&m.routes, a)
			}
			delete(m.remotes, id)
		}
	}
	for id, n := range m.nets {
		if m.remotes[id] == nil {
			m.remotes[id] = &remotes{map[netip.Addr]remote{}, map[hop]int{}}
		}
		switch was := before[id]; {
		case whole || was == nil || was.Version != n.Version:
			m.remotes[id].update(&m.routes, now, n, nil)
		case networks[id] || anew && !maps.Equal(was.here, n.here):
			m.remotes[id].update(&m.routes, now, n, m.moved(now, was, n, vips))
		}
		s.nextHops(v, n, m.remotes[id])
		s.outside(now, n)
	}
	m.view = now
	same := !anew && s.Set.Alike(m.others)
	for range m.routes.BulkChanges(m.last.Set) {
		same = false
		break
	}
	if !same {
		m.others, m.last = s.Set, m.local.Clone()
		m.last.AddAll(m.others)
		m.last.CopyBulk(m.routes)
	}
	return m.last
}

// revisedVIPs returns the virtual IPs, on any network, of the services that differ between two Catalogs.
func revisedVIPs(is, was *spec.Catalog) map[netip.Addr]bool {
	out := map[netip.Addr]bool{}
	for s := range is.Revisions(was) {
		for _, on := range s.VIPs {
			for _, a := range on.Addrs {
				out[a] = true
			}
		}
	}
	return out
}

// attached reports whether a sandbox has one of some addresses.
func attached(sandboxes []spec.Sandbox, addrs map[netip.Addr]bool) bool {
	for i := range sandboxes {
		for _, on := range sandboxes[i].Attachments {
			if slices.ContainsFunc(on.Addrs, func(a netip.Addr) bool { return addrs[a] }) {
				return true
			}
		}
	}
	return false
}

// moved returns the addresses of a network whose routes may be others than in the last View.
func (m *Memo) moved(v indexed, was, is *network, vips map[netip.Addr]bool) map[netip.Addr]bool {
	out := maps.Clone(vips)
	for _, here := range []map[netip.Addr]bool{was.here, is.here} {
		for a := range here {
			if was.here[a] != is.here[a] {
				out[a] = true
			}
		}
	}
	add := func(e *spec.Endpoint) {
		if e.Network == is.ID {
			for _, a := range e.Addrs {
				out[a] = true
			}
		}
	}
	var nodes []string
	sorted.Pairs(v.Peers, m.view.Peers, func(a, b *spec.Peer) int { return strings.Compare(a.ID, b.ID) }, func(a, b *spec.Peer) {
		if a == nil || b == nil || *a != *b {
			nodes = append(nodes, cmp.Or(a, b).ID)
		}
	})
	for i, r := range v.endpoints {
		for e := range r.Differences(m.view.endpoints[i]) {
			add(e)
		}
		for _, id := range nodes {
			for _, e := range r.On(id) {
				add(e)
			}
		}
	}
	return out
}

// makeLocal derives the objects that don't depend on other nodes. It takes all but the objects from s.
func (m *Memo) makeLocal(v *spec.View, services *spec.Catalog, self spec.Peer, s State) {
	s.Set = objects.Sized[Object](m.local.Len())
	m.self, m.nets = self, map[string]*network{}
	if m.remotes == nil {
		m.remotes = map[string]*remotes{}
	}
	for _, n := range v.Networks {
		m.nets[n.ID] = s.network(v, self, n, m.entrances[spec.Entrance{Network: n.ID}])
		s.foldingLink(v, m.nets[n.ID])
	}
	for _, b := range v.Sandboxes {
		s.sandbox(b, m.nets, services, m.entrances)
	}
	m.local = s
}

// agents returns Members.Agents: those that the View lists, and those of its peers.
func (m *Memo) agents(v *spec.View, ofPeers []netip.AddrPort) string {
	if v4 := v.Underlay.Addr.Is4(); v4 != m.v4 || !slices.Equal(v.Agents, m.listed) {
		m.listed, m.v4, m.text = v.Agents, v4, ""
		m.sorted = slices.DeleteFunc(slices.Clone(v.Agents), func(a netip.AddrPort) bool { return a.Addr().Is4() != v4 })
		slices.SortFunc(m.sorted, netip.AddrPort.Compare)
	}
	others := slices.DeleteFunc(ofPeers, func(a netip.AddrPort) bool {
		_, listed := slices.BinarySearchFunc(m.sorted, a, netip.AddrPort.Compare)
		return listed
	})
	if m.text == "" || !slices.Equal(others, m.unlisted) {
		var all []string
		for _, a := range slices.Concat(m.sorted, others) {
			all = append(all, a.String())
		}
		m.unlisted, m.text = others, Join(all)
	}
	return m.text
}
