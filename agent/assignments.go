package agent

import (
	"cmp"
	"context"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// assign takes a fresh assignment.
func (m *member) assign(a *assignment.Assignment) {
	keeper{m.cfg.Runtime, m.cfg.Volumes, m.tasks, m.log}.keepForgotten(m.ctx, m.assigned.Get(), a)
	self, relisted := m.self.Get().NodeID, m.assigned.Take(a)
	m.directory.Take(a)
	m.mesh.Take(a)
	if a.Trust != nil && len(a.Trust.Roots) > 0 {
		// They are saved by m.renewal.
		if err := m.creds.SetRoots(a.Trust.Roots); err != nil {
			m.log.Error("can't use the cluster's CA certificates", "error", err)
		}
	}
	m.peer.Recheck()
	m.renewal.Wake()
	m.certs.Wake()
	m.cache.Changed()
	m.disk.Suspect()
	m.directory.TellGossip()
	if relisted {
		m.joinKnown()
		if n := a.Node(self); n != nil {
			m.follow(*n)
		}
	}
	if m.tasks.HasAdopted() {
		m.tasks.Assign(self, a.Tasks, true)
	}
	m.data.Wake()
	m.reports.Assigned()
}

// follow takes up what the managers decided of this node itself: its name, and its
// number, which a node.json from elsewhere may have wrong. The role is left to m.renewal.
func (m *member) follow(n spec.Node) {
	changed := m.self.Update(func(id *identity.Identity) { id.Name, id.Number = n.Name, cmp.Or(n.Number, id.Number) })
	if changed {
		now := m.self.Get()
		m.log.Info("node changed by the managers", "name", now.Name, "number", now.Number)
		m.announce()
	}
}

// announce tells the other nodes this node's name, number and role.
func (m *member) announce() {
	id := m.self.Get()
	m.g.SetMeta(id.Name, id.Number, id.Role)
}

// loadAssignment starts from the cached assignment, so that the node works while no manager is up.
func (m *member) loadAssignment() {
	if m.assigned.Get() != nil {
		return // by init or join just now: the first assignment is to come
	}
	a := m.cache.Load()
	if a == nil {
		return
	}
	m.assigned.Preset(a)
	m.directory.Take(a)
}

// joinKnown has gossip meet the cluster's nodes, and saves the managers' addresses for the next start.
func (m *member) joinKnown() {
	if managers := m.directory.Join(); len(managers) > 0 {
		m.self.Update(func(id *identity.Identity) { id.Managers = managers })
	}
}

// hear waits until the View has the endpoints of networks that are new on this node.
func (m *member) hear(ctx context.Context, networks []string) {
	m.directory.Hear(ctx, networks, m.data, m.claims.Withheld)
}
