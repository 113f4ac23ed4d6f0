package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file keeps the indices that let a command cost what it changes. None is in a snapshot.

// LargeAbove is the number of nodes above which a cluster is large.
const LargeAbove = 64

// Large reports whether the cluster has more nodes than above, all of which can limit their
// gossip to the nodes that they share a network with.
func (s *State) Large(above int) bool { return len(s.nodes) > above && !s.hasOld }

// NodeCount returns the number of nodes.
func (s *State) NodeCount() int { return len(s.nodes) }

// AppendNodes appends all nodes by ID. It is cheaper than Nodes.
func (s *State) AppendNodes(to []spec.Node) []spec.Node {
	for _, n := range s.order {
		to = append(to, n.Node)
	}
	return to
}

// renew gives a service the version of the command at hand.
func (s *State) renew(v *service) {
	v.Version = s.index
	s.indexService(v)
	s.stirService(v)
	s.volumes.serviceChanged(v)
	s.renewed = append(s.renewed, v)
}

// indexService lists a service on its networks.
func (s *State) indexService(v *service) {
	for _, a := range v.Spec.Networks {
		if w := s.networks[a.Network]; w != nil && w.services[v.ID] != v {
			w.services[v.ID] = v
			v.networks = append(v.networks, w)
		}
	}
}

// countPublished counts a service whose published ports lead to a network, or with -1 takes it
// out.
func (s *State) countPublished(networkID string, by int) {
	w := s.networks[networkID]
	if w == nil {
		return
	}
	if w.published += by; w.published > 0 {
		s.everywhere[w.ID] = true
	} else {
		delete(s.everywhere, w.ID)
	}
}

// indexPorts notes that a service publishes other ports.
func (s *State) indexPorts(service string, was, is []spec.Port) {
	for _, p := range was {
		names := slices.DeleteFunc(s.publishers[p.Published], func(name string) bool { return name == service })
		if s.publishers[p.Published] = names; len(names) == 0 {
			delete(s.publishers, p.Published)
		}
	}
	for _, p := range is {
		if i, found := slices.BinarySearch(s.publishers[p.Published], service); !found {
			s.publishers[p.Published] = slices.Insert(s.publishers[p.Published], i, service)
		}
	}
}

// orderNode adds a node to the list of nodes by ID.
func (s *State) orderNode(n *node) {
	i, _ := slices.BinarySearchFunc(s.order, n.ID, func(o *node, id string) int { return cmp.Compare(o.ID, id) })
	s.order = slices.Insert(s.order, i, n)
	s.renumber(i)
}

// unorderNode takes a removed node out of that list.
func (s *State) unorderNode(n *node) {
	i := s.position[n.ID]
	delete(s.position, n.ID)
	s.order = slices.Delete(s.order, i, i+1)
	s.renumber(i)
}

func (s *State) renumber(from int) {
	for i := from; i < len(s.order); i++ {
		s.position[s.order[i].ID] = i
	}
}

// recount has a node's tasks counted again at the end of the command.
func (s *State) recount(n *node) {
	if n != nil && !n.uncounted {
		n.uncounted = true
		s.uncounted = append(s.uncounted, n)
	}
}

// recountAll is recount for some nodes, which may be gone. They hear of their networks.
func (s *State) recountAll(ids []string) {
	for _, id := range ids {
		if n := s.nodes[id]; n != nil {
			s.markTasks(n)
		}
	}
}

// markTasks notes a change of a node's tasks that the node must hear of.
func (s *State) markTasks(n *node) {
	s.mark(n)
	s.recount(n)
}

// reindex brings the indices up to date at the end of a command.
func (s *State) reindex() {
	for _, n := range s.uncounted {
		s.count(n)
	}
	s.dismissals.review(s)
	if s.listed == s.index {
		old := slices.ContainsFunc(s.order, func(n *node) bool { return n.Level < levels.V0_2 && !n.expelled })
		if old != s.hasOld {
			s.hasOld, s.changed = old, s.index
		}
	}
	for _, v := range s.renewed {
		v.toAll = s.changed == s.index
	}
	s.uncounted, s.renewed = nil, nil
}

// count finds out how many tasks a node runs, and on which networks.
func (s *State) count(n *node) {
	was := n.networks
	n.uncounted, n.live, n.unended, n.networks = false, 0, 0, make(map[string]bool, len(was))
	for _, t := range n.tasks {
		if t.Live() {
			n.live++
		}
		if !t.Status.State.Ended() {
			n.unended++
		}
		if t.holds() {
			for _, a := range t.Attachments {
				n.networks[a.Network] = true
			}
		}
	}
	s.outside.networksOf(n.ID, n.networks)
	for id := range was {
		if w := s.networks[id]; w != nil && !n.networks[id] {
			delete(w.hosts, n.ID)
			s.rehosted(w)
		}
	}
	for id := range n.networks {
		if w := s.networks[id]; w != nil && !was[id] {
			w.hosts[n.ID] = n
			s.rehosted(w)
		}
	}
}

// rehosted notes that a network has other hosts.
func (s *State) rehosted(w *network) {
	if w.spans() && w.rehosted != s.index {
		w.rehosted = s.index
		s.markNetwork(w)
	}
}

// spans reports whether the network connects tasks on different nodes.
func (w *network) spans() bool { return w.Wired() && w.Driver != spec.DriverBridge }

// Hosts returns the IDs of the nodes that have tasks on a network, sorted. It returns false if
// they haven't changed after the index since, or if the network doesn't span nodes.
func (s *State) Hosts(networkID string, since uint64) ([]string, bool) {
	w := s.networks[networkID]
	if w == nil || !w.spans() || since > 0 && w.rehosted <= since {
		return nil, false
	}
	return slices.Sorted(maps.Keys(w.hosts)), true
}
