package state

import (
	"math"
	"math/bits"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// This file applies the list in filters.go: to choose a node, and to say why there is none.

// A filter is one rule of placement.
type filter struct {
	name string
	// applies reports whether the filter concerns the task at hand; nil: it concerns all.
	applies func(*servicePlan) bool
	// bars reports whether the node must not take the task. It is asked for each node and task, so it is quick.
	bars func(candidate) bool
	// why says so of one node, as the end of "node2, which …", or with size of "node2, which has …". It may be nil.
	why func(candidate) string
	// sum says so of all nodes that it bars, for svc ps, and gives the way out. A reason without a way out comes last,
	// and never alone. If sum is nil, the filter is left out, because the planner has words of its own for it.
	sum func(group) (reason, wayOut string)
	// room returns how many more tasks the node takes, if the filter limits that. It may be nil.
	room func(candidate) int64

	status      bool // it is about the node's status, so servicePlan.only decides in its place
	size        bool // it is about the node's size; users get the reasons of all such filters together
	unlessSmall bool // a reason of size takes its place, because its way out wouldn't help
}

func (f *filter) concerns(sv *servicePlan) bool { return f.applies == nil || f.applies(sv) }

// A candidate is a node for the next task of a plan.
type candidate struct {
	p  *planner
	sv *servicePlan
	i  int
}

func (c candidate) node() *node { return c.p.nodes[c.i] }

// portHolder names who has a port that the task needs on the node, or returns "".
func (c candidate) portHolder() string {
	for _, port := range c.sv.ports {
		if slices.ContainsFunc(c.p.claimed[c.i], port.Clashes) {
			return "a task that is being placed"
		}
		if owner := c.node().portHolder(c.p.s, port, c.sv.without); owner != "" {
			return owner
		}
	}
	return ""
}

// replicas returns how many tasks of a service with a limit the node has.
func (c candidate) replicas() int {
	if w := c.sv.without; w != nil && w.Node == c.node().ID && w.Live() {
		return c.sv.here[c.i] - 1
	}
	return c.sv.here[c.i]
}

// need returns what a task of the plan reserves. Only services reserve.
func (sv *servicePlan) need() reservation {
	if sv.v == nil {
		return reservation{}
	}
	return reservationOf(sv.v.Spec.Task.Resources)
}

func (c candidate) free() reservation { return c.p.free(c.sv, c.i) }

// A filterSet has a bit for each index of filters.
type filterSet uint64

// filtersOf returns the filters that decide on a plan's next task.
func filtersOf(sv *servicePlan) (set filterSet) {
	for k := range filters {
		if f := &filters[k]; f.concerns(sv) && (!f.status || sv.only == nil) {
			set |= 1 << k
		}
	}
	return set
}

// pass reports whether none of the filters bars the node.
func (set filterSet) pass(c candidate) bool {
	for ; set != 0; set &= set - 1 {
		if filters[bits.TrailingZeros64(uint64(set))].bars(c) {
			return false
		}
	}
	return true
}

// takes reports whether one more task of a plan may go to a node.
func (p *planner) takes(sv *servicePlan, i int) bool { return filtersOf(sv).pass(candidate{p, sv, i}) }

// roomOn returns how many more replicas a node takes.
func (p *planner) roomOn(sv *servicePlan, i int) int {
	if !p.takes(sv, i) || diskRank(p.nodes[i]) > 0 {
		return 0
	}
	most := int64(math.MaxInt32)
	for _, f := range filters {
		if f.room != nil && f.concerns(sv) {
			most = min(most, f.room(candidate{p, sv, i}))
		}
	}
	return int(most)
}

// barring returns the indices of the filters among some that bar the node.
func (c candidate) barring(among func(*filter) bool) (out []int) {
	for k := range filters {
		if f := &filters[k]; among(f) && f.concerns(c.sv) && f.bars(c) {
			out = append(out, k)
		}
	}
	return out
}

// reasons returns the indices of the filters among some whose reasons users get: the first that bars the node, or
// all of its size.
func (c candidate) reasons(among func(*filter) bool) []int {
	all := c.barring(among)
	if len(all) == 0 {
		return nil
	}
	if first := filters[all[0]]; first.size || first.unlessSmall {
		if small := slices.DeleteFunc(slices.Clone(all), func(k int) bool { return !filters[k].size }); len(small) > 0 {
			return small
		}
	}
	return all[:1]
}

// refusal says why the node with a replica's data doesn't take it, as the end of "node2, which …". Data can open a
// drained node, so the status of a node that is up is the last reason.
func (p *planner) refusal(sv *servicePlan, n *node) string {
	if !isReady(n) {
		return unavailable(n)
	}
	c := candidate{p, sv, p.idx[n.ID]}
	for _, status := range []bool{false, true} {
		reasons := c.reasons(func(f *filter) bool { return f.why != nil && f.status == status })
		if reasons == nil {
			continue
		}
		var whys []string
		for _, k := range reasons {
			whys = append(whys, filters[k].why(c))
		}
		if filters[reasons[0]].size {
			return "has " + strings.Join(whys, " and ")
		}
		return whys[0]
	}
	return "is busy with a move of one of the volumes"
}

// allRefuse says what keeps a task from each node.
func (p *planner) allRefuse(sv *servicePlan) spec.Cause {
	groups := make([]group, len(filters))
	for i := range p.nodes {
		c := candidate{p, sv, i}
		for _, k := range c.reasons(func(f *filter) bool { return f.sum != nil }) {
			groups[k] = append(groups[k], c)
		}
	}
	var reasons, last, ways []string
	for k, g := range groups {
		if g == nil {
			continue
		}
		if reason, way := filters[k].sum(g); way != "" {
			reasons, ways = append(reasons, reason), append(ways, way)
		} else if reason != "" {
			last = append(last, reason)
		}
	}
	if reasons == nil {
		return withChoices("no node fits at the moment", nil)
	}
	return withChoices("no node fits: "+strings.Join(append(reasons, last...), "; "), ways)
}

// A group has the nodes that one filter bars. It isn't empty.
type group []candidate

func (g group) nodes() (out []*node) {
	for _, c := range g {
		out = append(out, c.node())
	}
	return out
}

// who names the nodes.
func (g group) who() string {
	var names []string
	for _, c := range g {
		names = append(names, c.node().Name)
	}
	slices.Sort(names)
	return spec.FormatNames(names)
}

// byNumber returns the first word for one node, and the second for several.
func (g group) byNumber(one, several string) string {
	if len(g) > 1 {
		return several
	}
	return one
}

func (g group) is(what string) string  { return g.who() + g.byNumber(" is ", " are ") + what }
func (g group) has(what string) string { return g.who() + g.byNumber(" has ", " have ") + what }

// one returns the node for a command.
func (g group) one() string { return g.byNumber(g[0].node().Name, "NODE") }
