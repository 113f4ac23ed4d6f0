package state

import (
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// This file keeps replicas off nodes that the others can't reach.

// SetCutOff notes which nodes are cut off.
type SetCutOff struct {
	Nodes []NodeCutOff `json:"nodes,omitempty" level:"15"` // unknown IDs are skipped
}

// NodeCutOff is one node's.
type NodeCutOff struct {
	ID     string       `json:"id,omitempty" level:"15"`
	CutOff *spec.CutOff `json:"cut_off,omitempty" level:"15"` // nil: it is reachable again
}

func (c *SetCutOff) apply(nodes map[string]*node, set func(*node, spec.Node)) Result {
	for _, in := range c.Nodes {
		if n := nodes[in.ID]; n != nil && !n.expelled {
			next := n.Node
			next.CutOff = in.CutOff.Clone()
			set(n, next)
		}
	}
	return Result{}
}

// isolation is how badly a node is cut off from some networks.
type isolation int

const (
	reachable isolation = iota
	doubtful            // a path to it is blocked, and the other end may be at fault
	isolated
)

// isolationOf returns the isolation of a node, which may be nil, for a task on some networks.
func (p *planner) isolationOf(n *node, nets []spec.NetworkAttachment) isolation {
	if n == nil || n.CutOff == nil || !slices.ContainsFunc(nets, func(a spec.NetworkAttachment) bool {
		w := p.s.networks[a.Network]
		return w != nil && n.CutOff.Concerns(w.Network)
	}) {
		return reachable
	}
	if n.CutOff.Doubtful {
		return doubtful
	}
	return isolated
}

// isolationAt returns the isolation of a replica.
func (p *planner) isolationAt(t *task) isolation {
	if v := p.s.services[t.Service]; v != nil {
		return p.isolationOf(p.s.nodes[t.Node], v.Spec.Networks)
	}
	return reachable
}

// worse reports whether fewer clients would reach a replica on a node than reach old, which it replaces.
func (p *planner) worse(n *node, old *task) bool {
	if n == nil || n.CutOff == nil || !running(old) || n.ID == old.Node {
		return false
	}
	is, was := p.isolationOf(n, p.s.services[old.Service].Spec.Networks), p.isolationAt(old)
	// Of two doubtful nodes, the present one has its clients. Those of a drained node leave, too.
	return is > was || is == doubtful && was == doubtful && !p.s.leaves(old)
}

// runningIn returns the oldest task of a slot that runs and is meant to, or nil.
func runningIn(v *service, slot int) *task {
	for _, t := range v.slot(slot) {
		if t.Live() && running(t) {
			return t
		}
	}
	return nil
}

// pathWait returns why a replica that has to leave its node stays: only nodes that are cut off would take its successor.
func (p *planner) pathWait(sv *servicePlan, t *task) (w Wait) {
	if !p.anyCutOff() {
		return w
	}
	p.prepare(sv)
	open := *sv
	open.home, open.replaces, open.only = anywhere, nil, nil
	for i, n := range p.nodes {
		if n.ID == t.Node || !p.takes(&open, i) {
			continue
		}
		if !p.worse(n, t) {
			return Wait{}
		}
		w = Wait{"waits for a new replica, which no reachable node takes: " + n.Name + " " + cutOffText(n), true}
	}
	return w
}

func (p *planner) anyCutOff() bool {
	return slices.ContainsFunc(p.nodes, func(n *node) bool { return n.CutOff != nil })
}

func cutOffText(n *node) string { return cause.Text(n.CutOff.Cause) }

// recall stops the replicas that were placed on a node before it was found to be cut off, if their slots can do
// better. A replica that ran before the fault stays, because it serves its own node. recall reports whether it stopped any.
func (p *planner) recall(sv *servicePlan) (stopped bool) {
	if p.recallStalled(sv) {
		return true
	}
	for i := range p.slots {
		sp := &p.slots[i]
		if sp.gone || sp.asleep || sp.best == nil || p.isolationAt(sp.best) == reachable || p.full() {
			continue
		}
		if n := p.s.nodes[sp.best.Node]; p.worse(n, sp.stale) ||
			(sp.best.started == 0 || sp.best.started >= n.CutOff.Since) && p.betterPlace(sv, sp) {
			p.op(ScheduleOp{Kind: OpStop, Task: sp.best.ID, Version: sp.best.Version, Recall: "recalled because " + n.Name + " " + cutOffText(n)})
			stopped = true
		}
	}
	return stopped
}

// withRecall adds to the last status of a recalled replica why it was stopped. Its node doesn't know.
func (t *task) withRecall(st spec.TaskStatus) spec.TaskStatus {
	if t.recall != "" && st.State.Ended() {
		st.Cause = cause.With(guessCause(st.Cause, st.Message), cause.Note, t.recall)
		st.Message = cause.Text(st.Cause)
	}
	return st
}

// betterPlace reports whether a slot's next task would go to a node that is less isolated than its present one.
func (p *planner) betterPlace(sv *servicePlan, sp *slotPlan) bool {
	sv.without = sp.best
	defer func() { sv.without = nil }()
	i, _ := p.pickFor(sv, sp.slot)
	return i >= 0 && p.isolationOf(p.nodes[i], sv.nets) < p.isolationAt(sp.best)
}
