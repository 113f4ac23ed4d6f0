package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// rebalance marks replicas as to be replaced, fewest first, so that the updater, by
// the service's policy, brings them to where a service that is made anew would have
// them. What moved away when a node died does not come back by itself.
func (s *State) rebalance(v *service, byLoad bool) error {
	moved, err := s.uneven(v)
	if err != nil {
		return err
	}
	if byLoad && len(moved) == 0 && v.Spec.Replicas == 1 {
		if t, _ := crowded(newPlanner(s, 0), v); t != nil {
			moved = append(moved, t)
		}
	}
	for _, t := range moved {
		t.rev = 0
	}
	v.Update = nil // it is over, and what is done now is by the policy for updates
	return nil
}

// Unmoved says why a user's rebalance of a service would move nothing. It returns "" if a replica would move, or if the
// command would be refused.
func (s *State) Unmoved(ref string) string {
	v, err := s.service(ref)
	if err != nil {
		return ""
	}
	if moved, err := s.uneven(v); err != nil || len(moved) > 0 {
		return ""
	}
	why := "its replicas are spread as evenly as the available nodes and its placement allow"
	switch {
	case v.Spec.Replicas == 0 || v.Spec.Attaches() || v.Spec.HasBackends():
		why = "it has no replicas"
	case v.Spec.Replicas > 1 && len(s.volumes.boundTo(v, 1)) > 0:
		why = "its replicas stay with their data"
	case v.Spec.Replicas > 1:
	default:
		if _, why = crowded(newPlanner(s, 0), v); why == "" {
			return ""
		}
	}
	return fmt.Sprintf("no replica of %s moves: %s", v.Spec.Name, why)
}

// Uneven returns the services that ask for automatic rebalancing, and would get replicas moved by it. busy is set if
// others can't be judged before their update or canary has ended.
func (s *State) Uneven() (services []spec.Service, busy bool) {
	for _, v := range s.services {
		if !v.Spec.AutoRebalance || v.removed {
			continue
		}
		if v.Canary.Active() || v.Update.Active() || v.Update.Paused() || v.waits() {
			busy = true
		} else if moved, _ := s.uneven(v); len(moved) > 0 { // replicas that stay with their volumes are none
			services = append(services, v.Service)
		}
	}
	return services, busy
}

// uneven returns the replicas that a rebalance would replace.
func (s *State) uneven(v *service) ([]*task, error) {
	switch u := v.Update; {
	case v.Spec.Job():
		return nil, failf(ErrInvalid, "service %s can't be rebalanced: jobs finish on the nodes where they started", v.Spec.Name)
	case v.Spec.Global():
		return nil, failf(ErrInvalid, "service %s can't be rebalanced: it is of mode global, with one task on each node", v.Spec.Name)
	case v.Canary.Active():
		return nil, failf(ErrInvalid, "service %s can't be rebalanced now: %s", v.Spec.Name, endCanaryFirst(v))
	case u.Active():
		return nil, failf(ErrInvalid, "service %s is being updated: rebalance it after the update", v.Spec.Name)
	case u.Paused():
		return nil, failf(ErrInvalid, "the update of service %s is paused: update it or roll it back first", v.Spec.Name)
	}
	p := newPlanner(s, 0)
	sv := p.known(v)
	sv.onlyReachable = true
	p.prepare(sv)
	at := make([][]*task, len(p.nodes)) // what may move, by node, the last slots last
	for _, t := range v.tasks {
		if i, ok := p.idx[t.Node]; ok && t.rev == v.rev && t.Live() && !p.lost[t] && p.stays(sv, t) {
			at[i] = append(at[i], t)
		}
	}
	choose := p.surplus
	if s.rules < levels.V0_3 {
		choose = p.moves
	}
	if v.storage != nil && !v.hasSlotData() {
		for i := range at { // their successors would get the same node
			at[i] = slices.DeleteFunc(at[i], func(t *task) bool { return len(s.volumes.boundTo(v, t.Slot)) > 0 })
		}
	}
	moved := choose(sv, at)
	if len(moved) > 0 && s.volumes.tracked() && v.hasSlotData() {
		return nil, failf(ErrInvalid, "service %s can't be rebalanced: each replica stays with its volume: "+
			"move one with 'shoal volume move VOLUME NODE'", v.Spec.Name)
	}
	return moved, nil
}

// moves returns the replicas to replace below levels.V0_3.
func (p *planner) moves(sv *servicePlan, at [][]*task) []*task {
	// Group by group of the outermost preference, then within each, at last node by node.
	each := make([]int, len(p.nodes))
	for i := range each {
		each[i] = i
	}
	above := make([]int, len(p.nodes)) // all in one
	var moved []*task
	for _, g := range append(slices.Clone(sv.groups), each) {
		for t := p.move(sv, at, above, g); t != nil; t = p.move(sv, at, above, g) {
			moved = append(moved, t)
		}
		above = g
	}
	return moved
}

// move returns one task of the fullest of the groups g that are of one group above, to
// go to the emptiest; nil if that is nowhere worth it.
func (p *planner) move(sv *servicePlan, at [][]*task, above, g []int) *task {
	type end struct{ node, crowd int }
	most, least := map[int]end{}, map[int]end{} // by the group above
	sizes := crowd(g, sv.counts)
	for i := range p.nodes {
		c := sizes[g[i]]
		if m, ok := most[above[i]]; len(at[i]) > 0 && (!ok || c > m.crowd || c == m.crowd && sv.counts[i] > sv.counts[m.node]) {
			most[above[i]] = end{i, c}
		}
		if !p.takes(sv, i) {
			continue
		}
		if l, ok := least[above[i]]; !ok || c < l.crowd || c == l.crowd && sv.counts[i] < sv.counts[l.node] {
			least[above[i]] = end{i, c}
		}
	}
	for i := range p.nodes {
		from, ok := most[above[i]]
		to, ok2 := least[above[i]]
		if !ok || !ok2 || from.crowd-to.crowd <= 1 {
			continue
		}
		last := len(at[from.node]) - 1
		t := at[from.node][last]
		at[from.node] = at[from.node][:last]
		sv.counts[from.node]--
		sv.counts[to.node]++
		p.promise(sv, to.node)
		return t
	}
	return nil
}
