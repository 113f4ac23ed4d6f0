package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// updater is the update of one service as this plan finds it.
type updater struct {
	spec.UpdateConfig
	st *spec.UpdateStatus // nil: none was begun
	// over: this plan has ended it or turned it back, and the next one sees to the rest
	over bool
}

// policy is how the tasks of a service are replaced now.
func policy(v *service) spec.UpdateConfig {
	if v.storage != nil {
		return v.Policy(v.Update.Back())
	}
	if v.Update.Back() {
		return v.InForce(v.Spec.RollbackPolicy())
	}
	return v.InForce(v.Spec.UpdatePolicy())
}

// update brings every slot to the current template, as far as it may go now. It
// returns false when the plan is full, or the service must be looked at anew.
func (p *planner) update(sv *servicePlan) bool {
	sv.up = updater{UpdateConfig: policy(sv.v), st: sv.v.Update}
	if stalled(sv.up.st) && p.waitFor(sv.v, p.down(sv), 1).Text == "" {
		state, message := resumed(sv.up.st)
		p.turn(sv, state, message, nil)
		return false
	}
	if sv.up.st.Active() {
		if p.judge(sv); sv.up.over {
			return false
		}
	}
	for i := range p.slots {
		if sp := &p.slots[i]; !sp.gone && !sp.asleep && p.underway(sv, sp) {
			sv.begin(sp)
		}
	}
	// Slots that have nothing but what must go come last: whether one may begin
	// depends on what the others are about.
	for _, only := range []bool{false, true} {
		for i := range p.slots {
			if p.full() {
				return false
			}
			if sp := &p.slots[i]; !sp.gone && !sp.asleep && (sp.best == nil && sp.stale != nil) == only {
				p.slot(sv, sp)
			}
		}
	}
	return true
}

// begin counts a slot as being replaced.
func (sv *servicePlan) begin(sp *slotPlan) {
	if !sp.begun {
		sp.begun = true
		sv.started++
	}
}

// mayBegin tells whether another slot may be replaced.
func (sv *servicePlan) mayBegin(sp *slotPlan) bool {
	return sp.begun || (!sv.up.st.Paused() && (sv.up.Parallelism == 0 || sv.started < sv.up.Parallelism))
}

// paused is the state in which the update waits for somebody, and how that begins.
func (u *updater) paused() (state, message string) {
	if u.st.Back() {
		return spec.RollbackPaused, "rollback paused"
	}
	return spec.UpdatePaused, "update paused"
}

// ofUpdate tells whether a task was made by the update that is on.
func (u *updater) ofUpdate(v *service, t *task) bool {
	if t == nil || t.rev != v.rev {
		return false
	}
	if u.st.Since > 0 {
		return t.seq > u.st.Since
	}
	return t.Created >= u.st.StartedAt
}

// past tells whether d, ms, have passed since at, and until when they have not. Another
// leader may have written at, by another clock: what is further ahead than d is no time to
// wait for.
func (p *planner) past(at, d int64) (until int64, past bool) {
	return at + d, p.now > at+d || at > p.now+d
}

// since is what an update that begins now notes.
func (s *State) since() uint64 {
	return s.seq
}

// crashed reports whether a task's program has failed, and its node isn't the reason.
func crashed(t *task) bool {
	code := t.why().Code
	return t.Status.State != spec.TaskComplete && code != cause.LeaseOver && code != cause.NodeRestarted && t.recall == ""
}

// blames reports whether the update is to blame for a crash after the monitor period. It is if the crash comes before
// the delay is over, as in Swarm, or if another task of the update has crashed too.
func (u *updater) blames(v *service, t *task) bool {
	const slack = 1000 // milliseconds
	return t.ended-t.started <= u.Delay.Milliseconds()+slack && u.Delay >= u.Monitor || slices.ContainsFunc(v.tasks, func(o *task) bool {
		return o != t && u.ofUpdate(v, o) && o.was == 0 && o.Status.State == spec.TaskFailed && crashed(o)
	})
}

// failure is a task of the update that failed in a slot, or found no place; nil: none
// has. A slot counts once. An end counts within the monitor period, and a crash may count later.
func (p *planner) failure(sv *servicePlan, sp *slotPlan) (t *task, unplaced bool) {
	monitor := sv.up.Monitor.Milliseconds()
	for _, t := range sv.v.slot(sp.slot) {
		if !sv.up.ofUpdate(sv.v, t) || t.was != 0 || p.lost[t] {
			continue
		}
		switch t.Status.State {
		case spec.TaskFailed, spec.TaskRejected, spec.TaskComplete:
			if t.Status.State == spec.TaskComplete && !sv.v.Spec.Restarts(spec.TaskComplete) {
				continue // it is meant to end
			}
			if t.started == 0 || t.ended-t.started <= monitor || crashed(t) && sv.up.blames(sv.v, t) {
				return t, false
			}
		case spec.TaskStarting, spec.TaskRunning:
			if t.Live() && t.Status.Health == spec.HealthUnhealthy { // nothing would restart it, so it runs on
				return t, false
			}
		case spec.TaskPending:
			if sp.stale != nil && p.s.fetches.failed(t) {
				return t, false
			}
			if t != sp.best || sp.ending || awaitsOld(t) || awaitsMove(t) || awaitsTurn(t) || awaitsImage(t) || p.waits(sv.v, t) {
				continue // nobody has looked for its node yet
			}
			until, past := p.past(max(t.Created, t.NotBefore, sv.up.st.StartedAt), monitor)
			if past {
				return t, true
			}
			p.again(until + 1)
		}
	}
	if sp.best == nil && sp.stale != nil && sp.last != nil {
		if _, _, restarts := p.restart(sv.v, sp.last); !restarts {
			return sp.last, false // nothing will replace the old task
		}
	}
	return nil, false
}

// passed returns when a slot first ran the update's version, if such a run has outlasted the monitor period and has
// ended. The update doesn't wait for that slot again, because a program that exits regularly would hold it for ever.
// since is 0 if the first run is no longer remembered.
func (u *updater) passed(v *service, sp *slotPlan) (since int64, ok bool) {
	if sp.stale != nil || !u.st.Active() {
		return 0, false
	}
	for _, t := range v.slot(sp.slot) {
		exited := t.Status.State == spec.TaskComplete || t.Status.State == spec.TaskFailed
		if !exited || t.was != 0 || t.started == 0 || !u.ofUpdate(v, t) || t.ended-t.started <= u.Monitor.Milliseconds() {
			continue
		}
		if t.Attempt > 0 {
			return 0, true
		}
		return t.started, true
	}
	return 0, false
}

// strandedBefore reports whether a slot had no node before the update, and has nothing for the update to replace.
func (u *updater) strandedBefore(v *service, sp *slotPlan) bool {
	t := sp.best
	if t == nil || sp.stale != nil || t.Node != "" || u.ofUpdate(v, t) {
		return false
	}
	code := t.why().Code
	return code == cause.NoNode || code == cause.WaitsForData
}

// judge counts the failures of an update, and ends it when there are too many, or
// nothing is left to do.
func (p *planner) judge(sv *servicePlan) {
	u, v := &sv.up, sv.v
	var first *task
	var firstSlot *slotPlan
	unplaced := false
	failed, waiting, slots, open := 0, 0, 0, 0
	abandoned := false // a replica of this version is no longer restarted, has no node, is paused or is unreachable
	last, replaced := u.st.StartedAt, false
	for i := range p.slots {
		sp := &p.slots[i]
		if sp.gone || sp.asleep {
			continue
		}
		slots++
		if p.onlyMoves(sv, sp) {
			continue
		}
		t, noPlace := p.failure(sv, sp)
		if t != nil {
			if failed++; first == nil {
				first, firstSlot, unplaced = t, sp, noPlace
			}
			if noPlace && sp.stale == nil {
				waiting++
			}
			sp.failed, sp.excused = true, t.why().Code != cause.WaitsForData
		}
		_, passed := u.passed(v, sp)
		if t == nil && !passed && u.ofUpdate(v, sp.best) && running(sp.best) {
			if !replaced {
				last = 0
			}
			last, replaced = max(last, sp.best.started), true // when the newest came up
		}
		abandoned = abandoned || running(sp.best) && (sp.best.Status.Paused || p.isolationAt(sp.best) == isolated)
		if t == nil && (p.givenUp(sv, sp) || u.strandedBefore(v, sp)) {
			abandoned = true
		} else if t == nil && !passed && (!running(sp.best) || sp.stale != nil) {
			open++
		}
	}
	tooMany := func(n int) bool {
		return n > 0 && u.FailureAction != spec.FailureContinue && float64(n) > u.MaxFailureRatio*float64(slots)
	}
	for i := range p.slots {
		p.slots[i].excused = p.slots[i].excused && !tooMany(failed)
	}
	if (waiting > 0 || abandoned) && !tooMany(failed-waiting) {
		if w := p.stall(sv); w.Stalled || w.Text != "" && waiting > 0 {
			state, what := u.paused()
			p.op(ScheduleOp{Kind: OpUpdate, Service: v.ID, ServiceVersion: v.Version, State: state, Cause: w.cause(),
				Message: what + ": it " + w.Text + "; it goes on when that replica runs"})
			u.over = true
			return
		}
	}
	if tooMany(failed) {
		state, what := u.failed(v)
		p.turn(sv, state, what+because(firstSlot, first, unplaced), first)
		return
	}
	if sv.unmet != "" && sv.v.Spec.Global() && slots > 0 {
		// What runs stays, as it does of a service with replicas.
		state, what := u.paused()
		p.turn(sv, state, what+": "+cause.Text(p.nowhere(sv)), nil)
		return
	}
	// What is missing comes after this: a mode may have more slots than there are now.
	if open > 0 || sv.missing {
		return
	}
	if replaced || failed > 0 {
		if until, past := p.past(last, u.Monitor.Milliseconds()); !past {
			p.again(until + 1)
			return
		}
	}
	state, msg := spec.UpdateCompleted, "update completed"
	if u.st.Back() {
		state, msg = spec.RollbackCompleted, "rollback completed"
	}
	if failed > 0 {
		msg += fmt.Sprintf(", but for %d of %d replicas", failed, slots) + because(firstSlot, first, unplaced)
	}
	p.turn(sv, state, msg, first)
}

// turn takes an update to another state. failed is the task that the message quotes, or nil.
func (p *planner) turn(sv *servicePlan, state, message string, failed *task) {
	o := ScheduleOp{Kind: OpUpdate, Service: sv.v.ID, ServiceVersion: sv.v.Version, State: state, Message: message}
	if failed != nil {
		o.Cause = failed.why()
	} else if state == spec.RollbackCompleted {
		o.Cause = sv.up.st.Cause // the task that caused the rollback may be gone with its slot
	}
	p.op(o)
	sv.up.over = true
}

// because is what went wrong with a task, in Docker's words as far as those go.
func because(sp *slotPlan, t *task, unplaced bool) string {
	if unplaced {
		return fmt.Sprintf(": task %s has no node: %s", t.Name, t.Status.Message)
	}
	out := " due to failure or early termination of task " + t.ID
	if t.Status.Message != "" {
		out += ": " + t.Status.Message
	}
	if running(sp.stale) && t.Node != "" && t.why().Code != cause.NoImage {
		out += "; the replica that it replaces runs on: if two can't run at once, use --update-order stop-first"
	}
	return out
}

// underway tells whether a slot is on its way to run a task of the current
// template. One that waits for a node, with nothing to replace, is not: it would
// hold up the others for ever. Nor is one whose replacement has failed, as far as the
// update goes on over that.
func (p *planner) underway(sv *servicePlan, sp *slotPlan) bool {
	v := sv.v
	kept := p.onlyMoves(sv, sp) && sp.best != nil && hasNoPlace(sp.best)
	if sp.failed || kept {
		return false
	}
	// The delay is between a slot that is done and the next.
	delays := func(since int64) bool {
		until, past := p.past(since, sv.up.Delay.Milliseconds())
		if past || p.now >= until {
			return false
		}
		p.again(until)
		return true
	}
	if since, passed := sv.up.passed(v, sp); passed {
		return delays(since)
	}
	if sp.best != nil {
		if running(sp.best) && sv.up.st.Active() && sv.up.ofUpdate(v, sp.best) {
			return delays(sp.best.started)
		}
		return !running(sp.best) && (sp.stale != nil || sp.ending || sp.best.Node != "" || p.waits(v, sp.best))
	}
	return sp.last != nil && sp.last.rev == v.rev && sp.last.Status.State != spec.TaskLost && !p.lost[sp.last] && !p.givenUp(sv, sp)
}

// givenUp tells whether nothing runs in a slot, nor will until somebody changes the
// service.
func (p *planner) givenUp(sv *servicePlan, sp *slotPlan) bool {
	if sp.best != nil || sp.stale != nil || sp.last == nil {
		return false
	}
	_, _, ok := p.restart(sv.v, sp.last)
	return !ok
}

// slot decides for one active slot.
func (p *planner) slot(sv *servicePlan, sp *slotPlan) {
	switch {
	case running(sp.best):
		if sp.stale != nil {
			sp.drop = append(sp.drop, sp.stale)
		}
		// Also what ended by itself, or with its node, while its successor started: no
		// other is made that would take its place.
		for _, t := range append(sp.drop, sp.over...) {
			p.stop(t, sp.best.ID)
		}
	case sp.best != nil:
		for _, t := range sp.drop {
			p.stop(t, "")
		}
		if sp.stale != nil && !running(sp.stale) && (sp.best.Node != "" || sp.stale.Node == "") {
			p.stop(sp.stale, "") // neither runs: no use in the older
			sp.stale = nil
		}
		if sp.best.Node == "" {
			p.place(sv, sp)
		} else if sv.up.st.Paused() && sp.best.Status.Health == spec.HealthUnhealthy && p.keepsSlot(sp.stale) {
			p.stop(sp.best, sp.stale.ID)
		}
	case sp.stale != nil:
		for _, t := range sp.drop {
			p.stop(t, "")
		}
		p.replace(sv, sp)
	default:
		if attempt, at, ok := p.restart(sv.v, sp.last); ok {
			p.createIn(sv, sp, attempt, at)
		}
	}
}

// keepsSlot reports whether an old task, which may be nil, runs and may stay.
func (p *planner) keepsSlot(old *task) bool { return running(old) && !p.s.leaves(old) }

// replace begins, or goes on, to replace the task of a slot that has no other.
func (p *planner) replace(sv *servicePlan, sp *slotPlan) {
	attempt, at, ok := 0, int64(0), true
	leave := !p.s.leaves(sp.stale) // it may run on where it is until it has a successor
	if sp.last != nil && sp.last.rev == sv.v.rev {
		if leave && running(sp.stale) && sv.up.st.Paused() {
			// Nobody wants what failed to run before somebody changes the service again.
			for _, t := range sp.over {
				p.stop(t, sp.stale.ID)
			}
			return
		}
		attempt, at, ok = p.restart(sv.v, sp.last)
	} else if leave && sv.grownWhilePaused(sp.stale) {
		return
	} else if leave && p.serves(sp.stale) {
		if !sv.mayBegin(sp) {
			return
		}
		sv.begin(sp)
	} else if p.serves(sp.stale) && !p.s.mustStop(sp.stale) && p.paced(sv, sp.slot) {
		return
	}
	if !ok {
		return
	}
	if p.stopsFirst(sv, sp.slot) && sp.stale.Node != "" {
		p.createAfter(sv, sp, attempt, at)
		return
	}
	p.createIn(sv, sp, attempt, at)
}

// createIn makes a task for a slot that is there.
func (p *planner) createIn(sv *servicePlan, sp *slotPlan, attempt int, at int64) {
	if p.create(sv, sp.slot, attempt, at, sp.last) {
		sv.begin(sp)
	}
}

// afterOld is why a task waits whose slot stops first.
var afterOld = cause.New(cause.WaitsForOld)

// awaitsTurn reports whether a task has no node because the budget doesn't let the one that it replaces stop.
func awaitsTurn(t *task) bool { return t.Node == "" && t.why().Code == cause.WaitsForTurn }

// createAfter makes a task that waits for the end of the one that it replaces.
func (p *planner) createAfter(sv *servicePlan, sp *slotPlan, attempt int, at int64) {
	o := p.creation(sv, sp.slot, attempt)
	o.Cause = afterOld
	if at > p.now {
		o.NotBefore = at
		p.again(at)
	} else if why := p.nowhereBut(sv, sp); why.Code != "" && !p.s.mustStop(sp.stale) {
		o.Cause = why
	} else if w := p.turnFor(sv, sp); w.Text == "" {
		if !sv.v.needsFetch(p.nextNode(sv, sp)) { // else the next plan has a node get the image
			defer p.stopEarly(sv, sp)
		}
	} else if sv.held {
		return
	} else {
		o.Cause, sv.held = w.cause(), true
	}
	p.op(o)
}

// nowhereBut tells why no node has room for the successor of a slot's old task, were
// that gone; empty: one has.
func (p *planner) nowhereBut(sv *servicePlan, sp *slotPlan) spec.Cause {
	sv.without = sp.stale
	defer func() { sv.without = nil }()
	i, why := p.pickFor(sv, sp.slot)
	if i >= 0 {
		return spec.Cause{}
	}
	return why
}

// place finds a node for a pending task. Where that is impossible while a task
// that must go still runs, that one is stopped first.
func (p *planner) place(sv *servicePlan, sp *slotPlan) {
	t := sp.best
	if running(sp.stale) && !p.s.leaves(sp.stale) && sv.up.st.Paused() {
		p.stop(t, "") // the old one has the slot until somebody changes the service again
		return
	}
	if p.waits(sv.v, t) {
		p.again(t.NotBefore)
		return
	}
	wait := func(why spec.Cause) {
		if t.Status.Message != cause.Text(why) {
			p.op(ScheduleOp{Kind: OpWait, Task: t.ID, Version: t.Version, Cause: why})
		}
	}
	stopOld := func(why spec.Cause) {
		if w := p.turnFor(sv, sp); w.Text != "" {
			why, sv.held = w.cause(), true
		} else if image := p.imageWait(sv, sp); image.Code != "" {
			why = image
		} else {
			p.stopEarly(sv, sp)
		}
		wait(why)
	}
	writer := p.s.writers.wait(sv.v, sp.slot, t, p.s.removed) // it may be of an earlier spec
	if sp.stale == nil && p.s.succeeds(sv.v) {
		wait(cmp.Or(writer, afterOld))
		return
	}
	if p.stopsFirst(sv, sp.slot) || writer.Code != "" {
		switch {
		case sp.stale != nil && sp.stale.Node != "":
			why := p.nowhereBut(sv, sp)
			if why.Code != "" && !p.s.mustStop(sp.stale) {
				wait(why)
				return
			}
			stopOld(afterOld)
			return
		case sp.ending || p.s.occupied(sv.v, sp.slot, t) || p.runsAlone(sv.v, sp.slot):
			// One that was lost with its node may run there again, and nobody else ends it.
			for _, o := range sp.over {
				if o.Status.State == spec.TaskLost && p.s.mayRun(o) {
					p.stop(o, "")
				}
			}
			wait(cmp.Or(writer, afterOld))
			return
		}
	}
	p.unbook(sv, sp.slot)
	i, why := p.find(sv, sp.slot)
	if i >= 0 {
		p.op(ScheduleOp{Kind: OpAssign, Task: t.ID, Version: t.Version, Node: p.nodes[i].ID})
		sv.begin(sp)
		return
	}
	if sp.stale == nil {
		wait(why)
		return
	}
	// The new one may need what the old one has: a port of the node, an address, room.
	// Who changed nodes' labels wants the tasks away; who changed the service has perhaps
	// mistyped, and keeps what runs. So does a drain.
	unwelcome := !sv.up.st.Active() && !p.s.drained(sp.stale) && !p.stays(sv, sp.stale)
	if p.s.mustStop(sp.stale) || unwelcome || p.nowhereBut(sv, sp).Code == "" {
		stopOld(why)
	} else {
		wait(why)
	}
}

// turnUpdate carries out what judge decided.
func (s *State) turnUpdate(v *service, op ScheduleOp, now int64) bool {
	if state, _ := resumed(v.Update); stalled(v.Update) && op.State == state {
		s.event("service", "update", v.ID, v.Spec.Name, "updatestate.old", v.Update.State, "updatestate.new", state)
		v.Update = &spec.UpdateStatus{State: state, StartedAt: now, Since: s.since(), Message: op.Message}
		return true
	}
	if !v.Update.Active() {
		return false
	}
	allowed := []string{spec.UpdatePaused, spec.UpdateCompleted, spec.RollbackStarted}
	if v.Update.Back() {
		allowed = []string{spec.RollbackPaused, spec.RollbackCompleted}
	}
	if !slices.Contains(allowed, op.State) {
		return false
	}
	was := v.Update
	next := &spec.UpdateStatus{State: op.State, StartedAt: was.StartedAt, Since: was.Since, Message: op.Message, Cause: op.Cause}
	switch op.State {
	case spec.UpdateCompleted, spec.RollbackCompleted:
		next.CompletedAt = now
	case spec.RollbackStarted:
		next.StartedAt, next.Since = now, s.since()
		if err := s.rollBack(v, now); err != nil {
			next.State, next.StartedAt, next.Since = spec.UpdatePaused, was.StartedAt, was.Since
			next.Message += fmt.Sprintf("; it can't be rolled back: %v", err)
		}
	}
	s.event("service", "update", v.ID, v.Spec.Name, "updatestate.old", was.State, "updatestate.new", next.State)
	v.Update = next
	return true
}

// rollBack gives a service the spec of before, once: from there it goes no further
// back by itself.
func (s *State) rollBack(v *service, now int64) error {
	if v.Previous == nil {
		return failf(ErrInvalid, "service %s does not have a previous spec", v.Spec.Name)
	}
	was := v.beforeChange()
	if err := s.respec(v, v.Previous.Clone(), now); err != nil {
		return err
	}
	s.decideRun(v, was, true)
	v.Previous, v.prevRev = nil, 0
	return nil
}
