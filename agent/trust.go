package agent

import (
	"github.com/shoalnet/shoal/agent/internal/assignment"
	"github.com/shoalnet/shoal/peer"
)

// nodeList is who is in the cluster, and as what.
type nodeList struct {
	index uint64
	roles map[string]string
	of    *assignment.Assignment
}

func listOf(a *assignment.Assignment) *nodeList {
	l := &nodeList{index: a.Index, of: a, roles: make(map[string]string, len(a.Nodes))}
	for _, n := range a.Nodes {
		l.roles[n.ID] = n.Role
	}
	return l
}

// standing implements peer.Standing: by the assignment, or by this node's own
// copy of the managers' state, whichever is newer.
func (m *member) standing(id string) (role string, index uint64) {
	if l := m.nodes.Load(); l != nil {
		role, index = l.roles[id], l.index
	}
	if mgr := m.manager.Current(); mgr != nil {
		if r, i := mgr.Standing(id); i > index {
			return r, i
		}
	}
	return role, index
}

// takeNodes takes up the node list and the authority of an assignment.
func (m *member) takeNodes(a *assignment.Assignment) {
	if l := m.nodes.Load(); l != nil && a.SameNodes(l.of.Plane()) {
		m.nodes.Store(&nodeList{index: a.Index, of: a, roles: l.roles})
	} else {
		m.nodes.Store(listOf(a))
	}
	if a.Trust != nil && len(a.Trust.Roots) > 0 {
		// They are saved by m.renewal.
		if err := m.creds.SetRoots(a.Trust.Roots); err != nil {
			m.log.Error("can't use the cluster's CA certificates", "error", err)
		}
	}
	m.peer.Recheck()
	m.renewal.Wake()
}

// PeerStats tell how connections between nodes are; false while the node is in
// no cluster. For metrics.
func (a *Agent) PeerStats() (peer.Stats, peer.Info, bool) {
	m := a.current()
	if m == nil {
		return peer.Stats{}, peer.Info{}, false
	}
	info, ok := m.creds.Info()
	return m.peer.Stats(), info, ok
}
