package state

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// A drain takes no service down. A replica leaves only if another node takes its successor, and at the pace of its
// service's updates. A job's task runs to its end. The tasks of global services stop last, because they serve the others.

// drained reports whether a task's node gives its tasks away.
func (s *State) drained(t *task) bool {
	n := s.nodes[t.Node]
	return n != nil && !keeps(n)
}

// mustStop reports whether a task has to stop, whether or not its successor can start.
func (s *State) mustStop(t *task) bool {
	return t.Node != "" && (s.nodes[t.Node] == nil || s.volumes.evicted(t))
}

// onlyMoves reports whether a slot's replica is up to date, and is replaced only because its node is drained.
func (p *planner) onlyMoves(sv *servicePlan, sp *slotPlan) bool {
	return running(sp.stale) && sp.stale.rev == sv.v.rev && p.s.drained(sp.stale)
}

// hasNoPlace reports whether the last plan found no node for a pending task.
func hasNoPlace(t *task) bool {
	code := t.why().Code
	return t.Node == "" && (code == cause.NoNode || code == cause.WaitsForData)
}

// pace counts the replicas of a service that a drain is replacing, or has replaced within the update's delay.
type pace struct {
	slots map[int]bool
	limit int   // 0: none
	until int64 // when the first of these delays ends; 0: none has begun
}

// holds reports whether a slot has to wait for the others.
func (c *pace) holds(slot int) bool { return c.limit > 0 && !c.slots[slot] && len(c.slots) >= c.limit }

// paceOf returns the pace of a service. Without a delay it has no limit but the budget.
func (p *planner) paceOf(v *service) *pace {
	u := v.Spec.UpdatePolicy()
	c := &pace{slots: map[int]bool{}}
	if u.Delay == 0 {
		return c
	}
	c.limit = u.Parallelism
	for rest := v.tasks; len(rest) > 0; {
		tasks := v.slot(rest[0].Slot)
		rest = rest[len(tasks):]
		next := p.s.drainSuccessor(tasks)
		if next == nil || hasNoPlace(next) {
			continue
		}
		if running(next) {
			until, past := p.past(next.started, u.Delay.Milliseconds())
			if past {
				continue
			}
			c.until = min(cmp.Or(c.until, until+1), until+1)
		}
		c.slots[next.Slot] = true
	}
	return c
}

// drainSuccessor returns the task of a slot that takes over from one that has run on a drained node, or nil.
func (s *State) drainSuccessor(tasks []*task) (next *task) {
	var before *task
	for _, t := range tasks {
		if t.Live() && before != nil && s.drained(before) {
			next = t
		}
		if t.started != 0 {
			before = t
		}
	}
	if next == nil || s.drained(next) {
		return nil
	}
	return next
}

// paced reports whether a slot has to wait before it leaves a drained node. Otherwise it counts the slot as leaving.
func (p *planner) paced(sv *servicePlan, slot int) bool {
	if sv.pace == nil {
		sv.pace = p.paceOf(sv.v)
	}
	if !sv.pace.holds(slot) {
		sv.pace.slots[slot] = true
		return false
	}
	if sv.pace.until != 0 {
		p.again(sv.pace.until)
	}
	return true
}

// pausedWait returns why a drain keeps a replica that stops first: its successor would have a version that has failed.
func (p *planner) pausedWait(v *service, t *task) Wait {
	failed := v.Update.Paused() && !stalled(v.Update)
	if failed && t.rev != v.rev && !p.s.mustStop(t) {
		return Wait{"waits until the paused update is repaired, or undone with " + advice.RollBack.For(v.Spec.Name), true}
	}
	return Wait{}
}

// lingers reports whether a global service keeps its slot on a node that is not to have it any more. That is so while a
// job's task runs, while a drained node has other tasks, and for good if the program would otherwise run again.
func (p *planner) lingers(sv *servicePlan, sp *slotPlan, n *node) bool {
	v, t := sv.v, cmp.Or(sp.best, sp.stale)
	switch {
	case t == nil:
		return sp.last != nil && sp.last.isLastRun(v)
	case t.Node == "" || p.s.mustStop(t):
		return false
	case v.Spec.Job():
		return t.rev == v.rev
	case keeps(n) || n.Status == spec.NodeDown:
		return false
	}
	p.watchful = true
	return p.s.runsOthers(n)
}

// isLastRun reports whether a task has ended, and is the last run of its slot unless somebody asks for another.
func (t *task) isLastRun(v *service) bool {
	if t.done(v) {
		return !v.Spec.Restarts(spec.TaskComplete)
	}
	return v.Spec.Job() && t.undone(v) && !t.retried(v)
}

// runsOthers reports whether a node has tasks that the tasks of global services wait for in a drain.
func (s *State) runsOthers(n *node) bool {
	for _, t := range n.tasks {
		if v := s.services[t.Service]; v != nil && !t.Status.State.Ended() && v.Spec.Mode != spec.ModeGlobal {
			return true
		}
	}
	return false
}

// jobWait returns why a move may not stop the tasks of a job: they would have to run again.
func (p *planner) jobWait(v *service, m *spec.VolumeMove) Wait {
	runs := func(t *task) bool { return t.Live() && t.Node == m.From && t.mounts(m.Volumes...) }
	if p.s.level >= levels.V1_2 && slices.ContainsFunc(v.tasks, runs) {
		return Wait{Text: "waits for the end of job " + v.Spec.Name}
	}
	return Wait{}
}

// lingersOn reports whether a node that is ready still has the slot of a global service, although it may be drained.
func (s *State) lingersOn(v *service, n *node) bool {
	if s.level < levels.V1_2 || n.Status != spec.NodeReady {
		return false
	}
	return slices.ContainsFunc(v.slot(n.Number), func(t *task) bool {
		placed := t.Live() && t.Node != ""
		running := placed && (v.Spec.Job() || !keeps(n))
		return running || t.isLastRun(v)
	})
}
