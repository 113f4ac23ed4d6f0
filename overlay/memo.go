package overlay

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// Memo keeps the parts of the last State, so that a change on another node costs only the routes of
// its networks. The zero Memo is ready.
type Memo struct {
	self    spec.Peer
	nets    map[string]*network            // by ID; nil: nothing is kept
	local   State                          // networks and tasks of this node
	remotes map[string]objects.Set[Object] // by network
	peers   objects.Set[Object]            // what is for nodes, on whichever network
	last    State

	listed, sorted []netip.AddrPort // View.Agents
	others         []netip.AddrPort // agents of Peers that aren't listed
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
	s.encryption(v, self)
	s.path(v, self)
	s.members(v, m)

	anew := m.nets == nil || self != m.self || changed.In(spec.ChangedSelf|spec.ChangedNetworks|spec.ChangedServices|spec.ChangedSandboxes)
	before := m.nets
	if anew {
		m.makeLocal(v, self, s)
	}
	same := !anew && s.Set.Alike(m.peers)
	remotes := make(map[string]objects.Set[Object], len(m.nets))
	for id, n := range m.nets {
		r := State{Set: m.remotes[id]}
		if was := before[id]; was == nil || networks[id] || changed.In(spec.ChangedSelf) || anew && !maps.Equal(was.taken, n.taken) {
			r.Set = objects.Sized[Object](r.Len())
			r.remotes(v, n)
			same = same && r.Set.Alike(m.remotes[id])
		}
		remotes[id] = r.Set
	}
	if same {
		return m.last
	}
	m.peers, m.remotes, m.last = s.Set, remotes, m.local.Clone()
	m.last.AddAll(m.peers)
	for _, r := range remotes {
		m.last.AddAll(r)
	}
	return m.last
}

// makeLocal derives the objects that don't depend on other nodes. It takes all but the objects from s.
func (m *Memo) makeLocal(v *spec.View, self spec.Peer, s State) {
	s.Set = objects.Sized[Object](m.last.Len())
	m.self, m.nets = self, map[string]*network{}
	for _, n := range v.Networks {
		m.nets[n.ID] = s.network(v, self, n)
	}
	for _, b := range v.Sandboxes {
		s.sandbox(b, m.nets, v.Level)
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
	if m.text == "" || !slices.Equal(others, m.others) {
		var all []string
		for _, a := range slices.Concat(m.sorted, others) {
			all = append(all, a.String())
		}
		m.others, m.text = others, Join(all)
	}
	return m.text
}
