package state

import "github.com/shoalnet/shoal/spec"

// This file keeps new replicas off nodes whose disks fail. Such a node is the last choice and not barred, so a replica
// that can run nowhere else starts there when the disk returns.

// diskPatience is how long a node's disk must have failed before replicas that wait for it go elsewhere, in
// milliseconds. The pull of an image can stall a slow disk for a moment.
const diskPatience = 3000

// diskRank returns 1 for a node whose disk fails, and otherwise 0.
func diskRank(n *node) int {
	if n != nil && n.DiskFault != "" {
		return 1
	}
	return 0
}

// unstarted reports whether a replica has a node, and no program yet.
func unstarted(t *task) bool {
	st := t.Status
	return t.Node != "" && t.started == 0 && (st.State < spec.TaskStarting || st.State == spec.TaskStarting && st.PID == 0)
}

// recallStalled stops the replicas that wait for a failing disk, if another node takes them. It reports whether it
// stopped any.
func (p *planner) recallStalled(sv *servicePlan) (stopped bool) {
	for i := range p.slots {
		sp := &p.slots[i]
		if sp.gone || sp.asleep || sp.best == nil || !unstarted(sp.best) || diskRank(p.s.nodes[sp.best.Node]) == 0 || p.full() {
			continue
		}
		n := p.s.nodes[sp.best.Node]
		if until, past := p.past(n.DiskFaultSince, diskPatience); !past {
			p.again(until + 1)
			continue
		}
		sv.without = sp.best
		to, _ := p.pickFor(sv, sp.slot)
		sv.without = nil
		if to >= 0 && diskRank(p.nodes[to]) == 0 && p.isolationOf(p.nodes[to], sv.nets) != isolated {
			p.op(ScheduleOp{Kind: OpStop, Task: sp.best.ID, Version: sp.best.Version, Recall: "recalled because on " + n.Name + " " + n.DiskFault})
			stopped = true
		}
	}
	return stopped
}
