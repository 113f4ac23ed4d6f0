package state

import (
	"cmp"
	"errors"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// removeDespiteLost is removeNetwork, which doesn't wait for unwanted tasks on nodes that are down.
// Such a task may still run, so it stays, with its addresses on other networks, until its node has
// released it. Its address on this network is never given again: a new network has another ID and
// VNI, even with the same name and subnet.
func (s *State) removeDespiteLost(c *RemoveNetwork) Result {
	r := s.removeNetwork(c)
	if s.rules < levels.V0_3 || !errors.Is(r.Err, ErrEnding) {
		return r
	}
	n, _ := s.network(c.Ref) // removeNetwork has found it
	lost, err := s.lostOn(n)
	if err != nil {
		return Result{Err: err}
	}
	var u undo
	for _, t := range lost {
		had := t.Attachments
		u.add(func() { t.Attachments = had })
		t.Attachments = slices.DeleteFunc(slices.Clone(had), func(a spec.Attachment) bool { return a.Network == n.ID })
	}
	for _, v := range s.removed {
		if had := v.VIPs; !slices.ContainsFunc(v.tasks, s.mayRun) {
			u.add(func() { v.VIPs = had })
			v.VIPs = slices.DeleteFunc(slices.Clone(had), func(a spec.VIPs) bool { return a.Network == n.ID })
		}
	}
	if r = s.removeNetwork(c); r.Err != nil {
		u.run()
		return r
	}
	for _, t := range lost {
		s.touchTask(t)
		s.end(t, spec.DesiredShutdown) // it can't be taken back without its network
	}
	return r
}

// lostOn returns the tasks that have an address on a network, and whose nodes are down. It fails
// if one of them is a task of its own that can still be used.
func (s *State) lostOn(n *network) ([]*task, error) {
	var lost []*task
	for _, id := range slices.Sorted(maps.Keys(n.hosts)) {
		for _, t := range n.hosts[id].tasks {
			if t.holds() && !s.mayRun(t) && slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool { return a.Network == n.ID }) {
				lost = append(lost, t)
			}
		}
	}
	slices.SortFunc(lost, func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
	for _, t := range lost {
		if t.Service == "" && t.Desired != spec.DesiredRemove {
			return nil, failf(ErrInUse, "network %s is used by task %s on node %s, which is down: start the node, or remove the task with %s",
				n.Name, t.Name, s.nodeName(t.Node), advice.DestroyTask.For(t.Name))
		}
	}
	return lost, nil
}
