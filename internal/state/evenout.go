package state

import (
	"cmp"
	"slices"
	"sort"
)

// A rebalance only chooses the replicas that stay. The scheduler places the others later, each in
// the emptiest group of each preference and then on the emptiest node. It breaks ties by loads that
// change meanwhile. So the replicas that stay must lead to an even spread however ties are broken.

// branch is a node, or the nodes that have the same values of the first preferences.
type branch struct {
	parts []*branch   // nil for a node
	node  int         // its index
	has   int         // replicas that may stay
	limit int         // the most that it can have
	kept  map[int]int // results of keeps
}

// surplus returns the replicas to replace. at has those that may stay, by node.
func (p *planner) surplus(sv *servicePlan, at [][]*task) (moved []*task) {
	all, total := make([]int, len(p.nodes)), 0
	for i := range all {
		all[i] = i
		total += len(at[i])
	}
	room := make([]int, len(p.nodes))
	for i := range room {
		room[i] = min(p.roomOn(sv, i), total)
	}
	stay := make([]int, len(p.nodes))
	branchOf(all, sv.groups, at, room).spread(total, stay)

	// A node that takes no replicas doesn't get back the room that it gives up.
	free := 0
	for i := range p.nodes {
		if free += room[i]; p.couldTake(sv, i) {
			free += len(at[i]) - stay[i]
		}
	}
	for i := range p.nodes {
		moved = append(moved, at[i][stay[i]:]...)
	}
	for i := 0; len(moved) > free; {
		if p.couldTake(sv, p.idx[moved[i].Node]) {
			i++
		} else {
			moved = slices.Delete(moved, i, i+1)
		}
	}
	return moved
}

// couldTake reports whether a node takes a replica in the place of one that it has.
func (p *planner) couldTake(sv *servicePlan, i int) bool {
	return assignable(p.nodes[i]) && (sv.fits == nil || sv.fits[i])
}

// branchOf sorts nodes into their groups, the outermost preference first.
func branchOf(nodes []int, groups [][]int, at [][]*task, room []int) *branch {
	b := &branch{kept: map[int]int{}}
	if len(groups) == 0 {
		for _, i := range nodes {
			b.parts = append(b.parts, &branch{node: i, has: len(at[i]), limit: len(at[i]) + room[i]})
		}
	} else {
		g := groups[0]
		slices.SortStableFunc(nodes, func(a, b int) int { return cmp.Compare(g[a], g[b]) })
		for len(nodes) > 0 {
			n := sort.Search(len(nodes), func(k int) bool { return g[nodes[k]] != g[nodes[0]] })
			b.parts = append(b.parts, branchOf(nodes[:n], groups[1:], at, room))
			nodes = nodes[n:]
		}
	}
	for _, part := range b.parts {
		b.has += part.has
		b.limit += part.limit
	}
	return b
}

// shares divides n replicas among the parts. Each gets the same number, or its limit. Of the
// remainder, only a part that can keep all of that larger share gets one: the scheduler may
// give the rest to any part.
func (b *branch) shares(n int) []int {
	upTo := func(level int) (sum int) {
		for _, part := range b.parts {
			sum += min(level, part.limit)
		}
		return sum
	}
	level := sort.Search(n, func(l int) bool { return upTo(l+1) > n })
	out, left := make([]int, len(b.parts)), n-upTo(level)
	for i, part := range b.parts {
		if out[i] = min(level, part.limit); left > 0 && part.has > level && part.keeps(level+1) == level+1 {
			out[i]++
			left--
		}
	}
	return out
}

// keeps returns how many replicas stay in a branch that gets n.
func (b *branch) keeps(n int) int {
	if b.parts == nil {
		return min(b.has, n)
	}
	sum, known := b.kept[n]
	if !known {
		for i, share := range b.shares(n) {
			sum += b.parts[i].keeps(share)
		}
		b.kept[n] = sum
	}
	return sum
}

// spread notes by node how many replicas stay in a branch that gets n.
func (b *branch) spread(n int, stay []int) {
	if b.parts == nil {
		stay[b.node] = b.keeps(n)
		return
	}
	for i, share := range b.shares(n) {
		b.parts[i].spread(share, stay)
	}
}
