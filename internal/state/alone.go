package state

import (
	"fmt"
	"slices"
)

// A service with one replica is even wherever it runs. But many such services can share one node while others are idle,
// as after a power cut. A user's rebalance moves such a replica if that evens out the nodes' numbers of tasks.

// crowded returns the only replica of a service if the scheduler would put its successor on a node with at least two
// tasks less. Otherwise it says why the replica stays.
func crowded(p *planner, v *service) (_ *task, stays string) {
	i := slices.IndexFunc(v.tasks, func(t *task) bool { return t.rev == v.rev && t.Live() && running(t) })
	if i < 0 {
		return nil, "its replica isn't running, or is being replaced already"
	}
	t := v.tasks[i]
	from := p.idx[t.Node]
	name := p.nodes[from].Name
	if keepsData(v) {
		return nil, fmt.Sprintf("its replica stays with its data on %s", name)
	}
	if p.s.Large(LargeAbove) {
		p.hosts = map[*network][]bool{}
	}
	p.prepare(nil)
	countMoves(p)
	sv := p.known(v)
	sv.onlyReachable = true
	p.prepare(sv)
	sv.counts[from]--
	sv.only = func(i int) bool { return i != from && assignable(p.nodes[i]) }
	to, _ := p.pick(sv)
	if to < 0 {
		return nil, fmt.Sprintf("no node but %s can take its replica", name)
	}
	sv.only = nil
	p.total[from]--
	if best, _ := p.pick(sv); best == from || p.total[to] >= p.total[from] {
		return nil, fmt.Sprintf("its replica is on %s, and a move wouldn't spread the nodes' tasks more evenly", name)
	}
	return t, ""
}

// keepsData reports whether a service's replica would leave files behind on its node.
func keepsData(v *service) bool {
	return v.Spec.Task.WritesNode() || v.KeepsVolumes || len(v.VolumeUses(1)) > 0
}

// countMoves counts the replicas that a rebalance replaces where their successors will run. So each rebalance of a
// series sees the earlier ones as done.
func countMoves(p *planner) {
	marked := func(t *task) bool { return t.rev == 0 && t.Node != "" }
	var services []*service
	for _, v := range p.s.services {
		if slices.ContainsFunc(v.tasks, marked) {
			services = append(services, v)
		}
	}
	slices.SortFunc(services, olderFirst)
	for _, v := range services {
		sv := p.known(v)
		for rest := v.tasks; len(rest) > 0; {
			tasks := v.slot(rest[0].Slot)
			rest = rest[len(tasks):]
			old := slices.IndexFunc(tasks, func(t *task) bool { return t.Live() && marked(t) })
			next := slices.IndexFunc(tasks, func(t *task) bool { return t.Live() && !marked(t) })
			if old < 0 && next < 0 || next >= 0 && p.s.fetches.target(tasks[next]) != "" {
				continue // prepare has counted a move that waits for its image
			}
			if old >= 0 {
				p.total[p.idx[tasks[old].Node]]--
			}
			if next >= 0 && tasks[next].Node != "" {
				continue
			}
			if to, _ := p.pick(sv); to >= 0 {
				sv.counts[to]++
				p.total[to]++
			}
		}
	}
}
