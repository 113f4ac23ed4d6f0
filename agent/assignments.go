package agent

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/agent/internal/assignment"
	"github.com/shoalnet/shoal/spec"
)

// assign takes a fresh assignment.
func (m *member) assign(a *assignment.Assignment) {
	m.mu.Lock()
	if a.Trust == nil && m.assigned != nil {
		a.Trust = m.assigned.Trust
	}
	relisted := !m.fresh || !a.SameNodes(m.assigned.Plane())
	m.assigned, m.fresh = a, true
	m.mu.Unlock()
	m.takeNodes(a)
	m.cache.Changed()
	m.trustGossip()
	if relisted {
		m.joinKnown()
		if n := a.Node(m.ident.NodeID); n != nil {
			m.follow(*n)
		}
	}
	if m.tasks.HasAdopted() {
		m.tasks.Assign(m.ident.NodeID, a.Tasks, true)
	}
	m.data.Wake()
	m.reports.Assigned()
}

// follow takes up what the managers decided of this node itself: its name, and its
// number, which a node.json from elsewhere may have wrong. The role is left to m.renewal.
func (m *member) follow(n spec.Node) {
	m.mu.Lock()
	was := *m.ident
	if m.ident.Name = n.Name; n.Number != 0 {
		m.ident.Number = n.Number
	}
	now := *m.ident
	m.mu.Unlock()
	if now.Name == was.Name && now.Number == was.Number {
		return
	}
	m.log.Info("node changed by the managers", "name", now.Name, "number", now.Number)
	m.saveIdentity()
	m.announce()
}

// announce tells the other nodes this node's name, number and role.
func (m *member) announce() {
	id := m.self()
	m.g.SetMeta(id.Name, id.Number, id.Role)
}

// joinKnown gives gossip the addresses of the cluster's nodes.
func (m *member) joinKnown() {
	save := false
	defer func() {
		if save {
			m.saveIdentity()
		}
	}()
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.assigned == nil {
		return
	}
	var addrs []netip.AddrPort
	var managers []string
	for _, n := range m.assigned.Nodes {
		if n.ID == m.ident.NodeID {
			continue
		}
		if !m.assigned.Large {
			addrs = append(addrs, netip.AddrPortFrom(n.Addr, uint16(n.GossipPort)))
		}
		if n.Role == spec.RoleManager {
			managers = append(managers, netip.AddrPortFrom(n.Addr, uint16(n.ControlPort)).String())
		}
	}
	m.g.Join(addrs)
	if len(managers) > 0 && !slices.Equal(managers, m.ident.Managers) {
		m.ident.Managers = managers
		save = true
	}
}

// loadAssignment starts from the cached assignment, so that the node works while no manager is up.
func (m *member) loadAssignment() {
	if m.assignment() != nil {
		return // by init or join just now: the first assignment is to come
	}
	a := m.cache.Load()
	if a == nil {
		return
	}
	m.mu.Lock()
	m.assigned = a
	m.mu.Unlock()
	m.nodes.Store(listOf(a))
}
