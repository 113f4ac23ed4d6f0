package state

import (
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file finds the nodes that a change concerns, without looking at the others.

// mark notes a change that a node must hear of at once.
func (s *State) mark(n *node) {
	if n.changed != s.index {
		n.changed = s.index
		s.marked = append(s.marked, n.ID)
	}
}

// markNetwork marks the nodes that have a network.
func (s *State) markNetwork(w *network) {
	if w.published > 0 {
		s.changed = s.index
		return
	}
	s.markHosts(w)
}

func (s *State) markHosts(w *network) {
	for _, n := range w.hosts {
		s.mark(n)
	}
}

// touch notes that the services on networks have changed.
func (s *State) touch(as []spec.NetworkAttachment) {
	for _, a := range as {
		if w := s.networks[a.Network]; w != nil {
			s.markNetwork(w)
		}
	}
}

// relist notes that a node has joined, or that its record has changed. The nodes that share a
// network with it must hear of that at once. The others need it only in their list of nodes.
func (s *State) relist(n *node) {
	s.listed = s.index
	s.mark(n)
	if n.Role == spec.RoleManager {
		s.changed = s.index
	}
	for id := range n.networks {
		s.markNetwork(s.networks[id])
	}
	for id := range s.everywhere {
		s.markHosts(s.networks[id])
	}
}

// AssignmentIndex is the raft index of the last change to what AssignmentFor shows of a node;
// 0 for an unknown one. It is cheap: ask it after each command, and build an Assignment when
// it has grown.
func (s *State) AssignmentIndex(nodeID string) uint64 {
	if i := s.UrgentIndex(nodeID); i > 0 {
		return max(i, s.listed)
	}
	return 0
}

// UrgentIndex is AssignmentIndex without the changes of nodes that share no network with the
// node.
func (s *State) UrgentIndex(nodeID string) uint64 {
	if n := s.nodes[nodeID]; n != nil {
		return max(s.changed, n.changed)
	}
	return 0
}

// Effect tells whose assignments the last command has changed.
type Effect struct {
	All    bool     // the UrgentIndex of all nodes
	Nodes  []string // the UrgentIndex of these; valid until the next command
	Listed bool     // the list of nodes
}

// Effect returns the Effect of the last command.
func (s *State) Effect() Effect {
	return Effect{All: s.changed == s.index, Nodes: s.marked, Listed: s.listed == s.index}
}

// Concerned lists the nodes whose UrgentIndex has reached an index, by name, then ID.
func (s *State) Concerned(index uint64) []spec.Node {
	return s.concerned(s.nodes, index, func(string) bool { return true })
}

// Awaited lists the nodes that the last change of a service concerns and for whose ID behind is
// true, by name, then ID.
func (s *State) Awaited(serviceID string, behind func(nodeID string) bool) []spec.Node {
	v := s.services[serviceID]
	if v == nil {
		return nil
	}
	if v.toAll {
		return s.concerned(s.nodes, v.Version, behind)
	}
	hosts := map[string]*node{}
	for _, w := range v.networks {
		maps.Copy(hosts, w.hosts)
	}
	return s.concerned(hosts, v.Version, behind)
}

func (s *State) concerned(among map[string]*node, index uint64, ok func(nodeID string) bool) []spec.Node {
	var out []spec.Node
	for id, n := range among {
		if max(s.changed, n.changed) >= index && ok(id) {
			out = append(out, n.Node)
		}
	}
	slices.SortFunc(out, byName)
	return out
}
