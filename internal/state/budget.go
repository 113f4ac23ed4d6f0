package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// Updates, drains, moves and rebalances share one budget for each service: they stop a healthy replica only while
// fewer replicas are down than the update's parallelism. A replica that is down already can always be replaced.

// outage is a replica that takes no connections, or is about to be stopped.
type outage struct {
	slot    int    // 0: the slot doesn't exist yet
	what    string // the end of "replica web.1, which …"
	stalled bool   // it stays down until a user or a node changes something
	evicted bool   // it still runs, and a move stops it next
	moved   string // the volume whose move it waits for

	placeless bool // no node takes it
}

// Wait is why a planned step may not stop a replica yet. The zero value means that it may.
type Wait struct {
	Text    string // like "waits for replica db.2, which is starting, …"
	Stalled bool   // the wait doesn't end by itself
}

func (w Wait) cause() spec.Cause { return cause.New(cause.WaitsForTurn, cause.Detail, w.Text) }

// serves reports whether a task is a healthy replica.
func (p *planner) serves(t *task) bool {
	if !running(t) || !t.Live() || t.Status.Paused || t.Status.Health == spec.HealthUnhealthy {
		return false
	}
	n := p.s.nodes[t.Node]
	return n != nil && n.Status != spec.NodeDown && p.isolationAt(t) != isolated
}

// budget returns how many replicas of a service may be down, and the flag that sets it. 0 is no limit.
func (p *planner) budget(v *service) (limit int, flag string) {
	switch u := v.Update; {
	case p.s.level < levels.V0_4 || v.Spec.Job() || v.HasEarlierRules():
		return 0, ""
	case u.Back() && (u.Active() || u.Paused()):
		return v.Spec.RollbackPolicy().Parallelism, "--rollback-parallelism"
	}
	return v.Spec.UpdatePolicy().Parallelism, "--update-parallelism"
}

// outages returns the replicas of a service that are down. gone, if set, names the slots that this plan removes.
func (p *planner) outages(v *service, gone func(slot int) bool) (out []outage) {
	slots := 0
	for rest := v.tasks; len(rest) > 0; {
		slot := rest[0].Slot
		tasks := v.slot(slot)
		rest = rest[len(tasks):]
		if !slices.ContainsFunc(tasks, wanted) || gone != nil && gone(slot) ||
			v.Spec.Global() && p.setAside(p.s.nodes[p.s.numbers[slot]], v) {
			continue
		}
		slots++
		if o := p.outageOf(v, tasks); o.what != "" {
			o.slot = slot
			out = append(out, o)
		}
	}
	for ; !v.Spec.Global() && slots < v.Spec.Replicas && len(out) < maxOps; slots++ {
		out = append(out, outage{what: "is being added"})
	}
	return out
}

// setAside reports whether the replica of a global service on a node, which may be nil, counts for no budget.
func (p *planner) setAside(n *node, v *service) bool {
	return !assignable(n) || p.isolationOf(n, v.Spec.Networks) == isolated
}

func wanted(t *task) bool { return t.Desired == spec.DesiredRunning }

// outageOf says why a slot with these tasks is down. It returns the zero value if the slot is healthy, or has completed.
func (p *planner) outageOf(v *service, tasks []*task) outage {
	var last *task
	evicted := false
	for _, t := range tasks {
		switch {
		case p.serves(t) && !p.s.volumes.evicted(t):
			return outage{}
		case p.serves(t):
			evicted = true
		case wanted(t) && (last == nil || t.Live() || !last.Live()):
			last = t
		}
	}
	if evicted {
		return outage{what: "is being moved", evicted: true}
	}
	if !last.Live() {
		if _, _, restarts := p.restart(v, last); restarts {
			return outage{what: "is starting"}
		}
		if last.Status.State == spec.TaskComplete {
			return outage{}
		}
		return outage{what: "is no longer restarted", stalled: true}
	}
	switch why := last.why(); {
	case last.Node == "" && why.Code == cause.WaitsForData:
		return outage{what: spec.WaitsForData, stalled: true, placeless: true}
	case last.Node == "" && why.Code == cause.NoNode:
		return outage{what: "has no node", stalled: true, placeless: true}
	case last.Node == "" && why.Code == cause.WaitsForMove:
		return outage{what: "is being moved", moved: why.Arg(cause.Volume)}
	case last.Attempt >= moveTries:
		return outage{what: "keeps failing", stalled: true}
	case last.Status.Paused:
		return outage{what: "is paused", stalled: true}
	case running(last) && p.isolationAt(last) == isolated:
		return outage{what: "is unreachable", stalled: true}
	case running(last):
		return outage{what: "is unhealthy"}
	}
	return outage{what: "is starting"}
}

// waitFor returns why stopping more replicas has to wait. A step that needs more than the whole budget, like the move
// of a volume that several replicas share, waits until no other replica is down.
func (p *planner) waitFor(v *service, down []outage, more int) Wait {
	limit, flag := p.budget(v)
	room := max(limit-more, 0)
	if limit == 0 || more == 0 || len(down) <= room {
		return Wait{}
	}
	first, stalled := down[0], 0
	for _, o := range down {
		if !o.stalled {
			continue
		}
		if stalled++; stalled == 1 {
			first = o
		}
	}
	name := p.replicaName(v, first.slot)
	return Wait{fmt.Sprintf("waits for %s, which %s: %s %d lets no more replicas be down", name, first.what, flag, limit), stalled > room}
}

// replicaName names the replica of a slot, which is 0 if it doesn't exist yet.
func (p *planner) replicaName(v *service, slot int) string {
	switch {
	case slot == 0:
		return "a replica of " + v.Spec.Name
	case v.Spec.Global():
		return fmt.Sprintf("the replica of %s on %s", v.Spec.Name, p.s.nodeName(p.s.numbers[slot]))
	}
	return fmt.Sprintf("replica %s.%d", v.Spec.Name, slot)
}

// down returns the outages that count against the budget of the service at hand.
func (p *planner) down(sv *servicePlan) []outage {
	if !sv.counted {
		gone, excused := map[int]bool{}, map[int]bool{}
		for _, sp := range p.slots {
			if sp.gone || sp.excused {
				gone[sp.slot], excused[sp.slot] = sp.gone, sp.excused
			}
		}
		all := p.outages(sv.v, func(slot int) bool { return gone[slot] })
		sv.down, sv.counted = slices.DeleteFunc(all, func(o outage) bool { return excused[o.slot] }), true
	}
	return sv.down
}

// turnFor returns why a slot's old task may not be stopped before it has a running successor.
func (p *planner) turnFor(sv *servicePlan, sp *slotPlan) Wait {
	t := sp.stale
	if p.serves(t) && !p.stays(sv, t) && !p.s.volumes.evicted(t) {
		if w := p.pathWait(sv, t); w.Text != "" {
			return w
		}
	}
	if w := p.pausedWait(sv.v, t); w.Text != "" && p.serves(t) {
		return w
	}
	if limit, _ := p.budget(sv.v); limit == 0 || !p.serves(t) {
		return Wait{}
	}
	if m := p.s.volumes.evictedBy(t); m != nil {
		return p.moveWaitOf(sv.v, m)
	}
	if !p.stays(sv, t) && p.placeless(sv) {
		return Wait{}
	}
	return p.waitFor(sv.v, p.down(sv), 1)
}

// placeless reports whether no active node meets a service's rules. Its replicas then stop together.
func (p *planner) placeless(sv *servicePlan) bool {
	for i := range p.nodes {
		if p.couldTake(sv, i) {
			return false
		}
	}
	return true
}

// stopEarly stops a slot's old task before it has a running successor, and charges that to the budget.
func (p *planner) stopEarly(sv *servicePlan, sp *slotPlan) {
	if limit, _ := p.budget(sv.v); limit > 0 && p.serves(sp.stale) && !p.s.volumes.evicted(sp.stale) {
		sv.down = append(p.down(sv), outage{slot: sp.slot, what: "is starting"})
	}
	if p.s.drained(sp.stale) {
		p.book(sv, sp.slot)
	}
	p.stop(sp.stale, "")
}

// moveWait returns why a move may not stop its replicas yet.
func (p *planner) moveWait(m *spec.VolumeMove) (out Wait) {
	if m.Phase != spec.MoveCopying && m.Phase != spec.MoveStopping {
		return Wait{}
	}
	seen := map[string]bool{}
	for _, t := range p.s.volumes.holders(m.From, m.Volumes...) {
		v := p.s.services[t.Service]
		if v == nil || seen[v.ID] || v.Spec.Mode == spec.ModeGlobal {
			continue
		}
		seen[v.ID] = true
		if w := p.moveWaitOf(v.oldVersion(), m); w.Stalled || out.Text == "" {
			out = w
		}
	}
	return out
}

// moveWaitOf is moveWait for the replicas of one service.
func (p *planner) moveWaitOf(v *service, m *spec.VolumeMove) Wait {
	if v.Spec.Job() {
		return p.jobWait(v, m)
	}
	moves, healthy := map[int]bool{}, 0
	for _, t := range v.tasks {
		if t.Node == m.From && t.holds() && t.mounts(m.Volumes...) {
			if moves[t.Slot] = true; p.serves(t) {
				healthy++
			}
		}
	}
	down := slices.DeleteFunc(p.outages(v, nil), func(o outage) bool {
		// Two moves that have both got their turn don't wait for each other.
		return moves[o.slot] || slices.Contains(m.Volumes, o.moved) || o.evicted && m.Phase == spec.MoveStopping
	})
	return p.waitFor(v, down, healthy)
}

// stall returns why an update can't stop its next replica until another one has a node again. A failure of the new
// version is no such reason: the update's failure action decides on that.
func (p *planner) stall(sv *servicePlan) Wait {
	i := slices.IndexFunc(p.slots, func(sp slotPlan) bool {
		held := sp.best != nil && awaitsTurn(sp.best)
		serving := !sp.gone && !sp.asleep && p.serves(sp.stale)
		stays := serving && !p.s.leaves(sp.stale)
		return stays && (held || p.stopsFirst(sv, sp.slot))
	})
	if i < 0 {
		return Wait{}
	}
	if w := p.turnFor(sv, &p.slots[i]); w.Text != "" && p.nowhereBut(sv, &p.slots[i]).Code == "" {
		return w
	}
	return Wait{}
}

// stalled reports whether an update was paused by its budget. The managers resume it when the budget allows.
func stalled(u *spec.UpdateStatus) bool { return u.Paused() && u.Cause.Code == cause.WaitsForTurn }

// resumed returns the state in which a paused update goes on.
func resumed(u *spec.UpdateStatus) (state, message string) {
	if u.Back() {
		return spec.RollbackStarted, "rollback in progress"
	}
	return spec.Updating, "update in progress"
}
