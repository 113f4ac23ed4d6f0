package state

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// moveTries is how often a replica may fail on the copy that was moved before the move ends, and keeps the old copy.
const moveTries = 3

// The wait before a drain tries a move again doubles between these, in milliseconds.
const (
	moveRetryFirst = 2_000
	moveRetryMost  = 30 * 60_000
)

// moveVolumes adds the next operation that a move needs, and reports whether there is one.
func (p *planner) moveVolumes() bool {
	if len(p.s.volumes.byName) == 0 || len(p.ops) > 0 { // tasks that are lost come first
		return false
	}
	busy := map[string]bool{} // a node moves its volumes one after the other
	for _, m := range p.s.volumes.moves {
		if phase, message := p.nextPhase(m); phase != "" {
			p.op(ScheduleOp{Kind: OpMove, Version: m.Version, Move: &spec.VolumeMove{ID: m.ID, Phase: phase, Message: message}})
			return true
		}
		busy[m.From] = busy[m.From] || m.Active() && m.Phase != spec.MoveStarting && !p.moveWait(m).Stalled
	}
	for _, n := range p.nodes {
		if keeps(n) || n.Status != spec.NodeReady || busy[n.ID] {
			continue
		}
		for _, t := range p.s.volumes.anchoredOn(n) {
			if m, _ := p.drainMove(t, n); m != nil && p.mayRetry(m) && !p.paced(&servicePlan{v: p.s.versionOf(t)}, t.Slot) {
				m.ID = p.newID(p.s.services[t.Service], t.Slot)
				p.op(ScheduleOp{Kind: OpMove, Move: m})
				return true
			}
		}
		if m := p.nextIdleMove(n); m != nil {
			p.op(ScheduleOp{Kind: OpMove, Move: m})
			return true
		}
	}
	return false
}

// anchoredOn returns one task of each replica that a drain leaves on a node until its volumes have moved, oldest
// first. A replica that waits for its restart is one of them.
func (vs *volumes) anchoredOn(n *node) (out []*task) {
	for _, vol := range vs.byNode[n.ID] {
		for _, r := range vs.readersAt(vol.name, n.ID) {
			tasks := r.v.slot(r.slot)
			if vs.anchored(r.v, r.slot, n) {
				out = append(out, tasks[slices.IndexFunc(tasks, func(t *task) bool { return t.Live() && t.Node == n.ID })])
			}
		}
		for _, service := range vs.writers(vol, n.ID) {
			for _, r := range vs.replicasAt(vs.env.serviceNamed(service), vol, n.ID) {
				tasks := r.v.slot(r.slot)
				i := slices.IndexFunc(tasks, func(t *task) bool { return t.Live() && (t.Node == n.ID || t.Node == "") })
				if i >= 0 && vs.anchored(r.v, r.slot, n) {
					out = append(out, tasks[i])
				}
			}
		}
	}
	return byAge(out)
}

// byAge sorts tasks, the oldest first, and returns each once.
func byAge(tasks []*task) []*task {
	slices.SortFunc(tasks, func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
	return slices.Compact(tasks)
}

// failedDrains returns the moves of a volume that have failed since its node was drained.
func (vs *volumes) failedDrains(name string, n *node) (out []*spec.VolumeMove) {
	for _, m := range vs.moves {
		if m.Drain && m.Phase == spec.MoveFailed && m.From == n.ID && m.Version > n.Version && slices.Contains(m.Volumes, name) {
			out = append(out, m)
		}
	}
	return out
}

// mayRetry reports whether the wait after a drain's last failed move is over.
func (p *planner) mayRetry(m *spec.VolumeMove) bool {
	failed := p.s.volumes.failedDrains(m.Volumes[0], p.s.nodes[m.From])
	if len(failed) == 0 {
		return true
	}
	until, past := p.past(failed[len(failed)-1].Changed, min(int64(moveRetryFirst)<<min(len(failed)-1, 20), moveRetryMost))
	if !past {
		p.again(until + 1)
	}
	return past
}

// drainMove returns the move that takes an anchored replica off its node, or nil. stuck says why the replica can't
// leave: no node fits, or the move is one that has failed before.
func (p *planner) drainMove(t *task, from *node) (m *spec.VolumeMove, stuck string) {
	v := p.s.services[t.Service]
	return p.moveOff(replica{v, t.Slot}, p.s.volumes.anchor(v, t.Slot, from), from)
}

// moveOff is drainMove for one volume of a slot.
func (p *planner) moveOff(r replica, volume string, from *node) (m *spec.VolumeMove, stuck string) {
	m = &spec.VolumeMove{From: from.ID, Drain: true}
	var writers []replica
	m.Volumes, writers = p.s.volumes.moveGroup(from.ID, volume)
	if why := p.sourceObstacle(m); why != "" {
		return nil, why
	}
	plans, failed := p.plansOf(m, writers), p.s.volumes.failedDrains(m.Volumes[0], from)
	rests := r.rests()
	if rests {
		plans = append(plans, p.restingPlans(writers)...)
	}
	sv := p.known(r.v)
	p.countMoving(sv)
	var reasons []string
	for _, again := range []bool{false, true} {
		reasons = nil
		sv.only = func(i int) bool {
			n := p.nodes[i]
			if n == from || !again && slices.ContainsFunc(failed, func(f *spec.VolumeMove) bool { return f.To == n.ID }) {
				return false
			}
			why := cmp.Or(p.targetObstacle(m, plans, n), p.s.volumes.lacksDisk(n))
			if why == "" && rests {
				why = p.s.volumes.memberObstacle(r.v, n)
			}
			if why != "" && len(reasons) < maxReasons {
				reasons = append(reasons, why)
			}
			return why == ""
		}
		if i := p.pickStandbyFirst(sv, m); i >= 0 {
			if m.To = p.nodes[i].ID; again {
				last := failed[len(failed)-1]
				stuck = fmt.Sprintf("the move to %s failed: %s", p.s.nodeName(last.To), last.Message)
			}
			return m, stuck
		}
	}
	stuck = "no other node has room"
	for i, why := range reasons {
		stuck += []string{": ", "; "}[min(i, 1)] + why
	}
	return nil, stuck
}

// countMoving counts the replicas that are being moved at their targets, so that the next one goes elsewhere.
func (p *planner) countMoving(sv *servicePlan) {
	p.prepare(sv)
	for _, m := range p.s.volumes.moves {
		to, ok := p.idx[m.To]
		if !ok || !m.Active() {
			continue
		}
		node := m.From
		if m.Phase == spec.MoveStarting {
			node = m.To
		}
		_, writers := p.s.volumes.moveGroup(node, m.Volumes...)
		for _, r := range writers {
			there := func(t *task) bool { return t.Live() && t.Node == m.To }
			if r.v == sv.v && r.active() && !slices.ContainsFunc(r.v.slot(r.slot), there) {
				sv.counts[to]++
			}
		}
	}
}

// maxReasons is of how many nodes a message says why they don't fit.
const maxReasons = 3

// moveObstacle says what keeps a move from beginning or from stopping its replicas; "" if nothing does.
func (p *planner) moveObstacle(m *spec.VolumeMove) string {
	volumes, writers := p.s.volumes.moveGroup(m.From, m.Volumes...)
	if len(volumes) != len(m.Volumes) {
		return "a service has got another volume in the meantime"
	}
	return cmp.Or(p.sourceObstacle(m), p.targetObstacle(m, p.plansOf(m, writers), p.s.nodes[m.To]))
}

func (p *planner) sourceObstacle(m *spec.VolumeMove) string {
	from := p.s.nodes[m.From]
	for _, name := range m.Volumes {
		c := p.s.volumes.copyOn(name, m.From)
		switch other := p.s.volumes.activeMove(name); {
		case c != nil && spec.IsDirectory(name):
			return fmt.Sprintf("a replica has data in directory %s, and Shoal moves only volumes; if the replica doesn't write "+
				"there, mount it read-only; else %s", name, p.s.volumes.directoryWayOut(name, c))
		case other != nil && other != m:
			return fmt.Sprintf("volume %s is being moved to %s", name, p.s.nodeName(other.To))
		case c == nil:
			return fmt.Sprintf("%s has no volume %s", p.s.nodeName(m.From), name)
		case from == nil || from.Status != spec.NodeReady:
			return fmt.Sprintf("volume %s is on %s, which %s", name, p.s.volumes.copyNode(c), unavailable(from))
		case c.Lost:
			return fmt.Sprintf("%s no longer has volume %s", from.Name, name)
		case c.Mounted:
			return fmt.Sprintf("volume %s has options, so its files are on another file system", name)
		}
	}
	if from.Level < levels.V0_3 {
		return from.Name + " runs a version that can't move volumes: upgrade Shoal there"
	}
	for _, t := range p.s.volumes.holders(m.From, m.Volumes...) {
		if v := p.s.services[t.Service]; t.Live() && (v == nil || v.Spec.Global() && keeps(from)) {
			return fmt.Sprintf("task %s uses the data on %s, and can't move with it: stop that task first", t.Name, from.Name)
		}
	}
	return ""
}

// plansOf returns the plans of the services that have to run on a move's target: one for each replica that writes,
// and for each that reads the source's copy and has no reason to leave otherwise.
func (p *planner) plansOf(m *spec.VolumeMove, writers []replica) (out []*servicePlan) {
	all := slices.DeleteFunc(slices.Clone(writers), func(r replica) bool { return !r.active() })
	for _, t := range p.s.volumes.holders(m.From, m.Volumes...) {
		r := replica{p.s.services[t.Service], t.Slot}
		if !t.Live() || r.v == nil || slices.Contains(all, r) {
			continue
		}
		bound := p.s.volumes.followsData() && readsVolume(t) && p.s.volumes.anchored(r.v, r.slot, p.s.nodes[m.From])
		if bound || r.v.Spec.Replicas == 1 && !m.Drain {
			all = append(all, r)
		}
	}
	for _, r := range all {
		sv := p.known(r.v)
		p.prepare(sv)
		out = append(out, sv)
	}
	return out
}

func (p *planner) targetObstacle(m *spec.VolumeMove, plans []*servicePlan, to *node) string {
	if why := unavailable(to); why != "" {
		if to == nil {
			return "the target " + why
		}
		return to.Name + " " + why
	}
	if to.Level < levels.V0_3 {
		return to.Name + " runs a version that can't move volumes: upgrade Shoal there"
	}
	for _, name := range m.Volumes {
		if other := p.s.volumes.moveAt(name, to.ID); other != nil && other != m {
			return fmt.Sprintf("%s has not removed its copy of volume %s from an earlier move yet", to.Name, name)
		}
		c := p.s.volumes.copyOn(name, to.ID)
		if c != nil && len(p.s.volumes.owners(p.s.volumes.byName[name], c, nil)) > 0 && (!c.Empty || c.Mounted) {
			return fmt.Sprintf("%s has another volume %s, to which service %s writes", to.Name, name,
				p.s.volumes.owners(p.s.volumes.byName[name], c, nil)[0])
		}
		if c != nil && (!c.Empty || c.Mounted || len(p.s.volumes.holders(to.ID, name)) > 0) {
			return fmt.Sprintf("%s has another volume %s (%s deletes it)", to.Name, name, advice.RemoveTargetCopy.For(to.Name, name))
		}
	}
	for _, sv := range plans {
		if p.isolationOf(to, sv.nets) > p.isolationOf(p.s.nodes[m.From], sv.nets) {
			return to.Name + " " + cutOffText(to)
		}
	}
	return p.unfit(plans, to)
}

// unfit says why a node can't take one more task of each of the services together; "" if it can.
func (p *planner) unfit(plans []*servicePlan, n *node) string {
	i := p.idx[n.ID]
	var promised reservation
	defer func() {
		if promised != (reservation{}) {
			p.reserved[i].add(reservation{-promised.nanoCPUs, -promised.memory})
		}
	}()
	for _, sv := range plans {
		if !p.takes(sv, i) {
			return fmt.Sprintf("service %s can't run on %s, which %s", sv.v.Spec.Name, n.Name, p.refusal(sv, n))
		}
		if need := sv.need(); need != (reservation{}) {
			p.reserved[i].add(need)
			promised.add(need)
		}
	}
	return ""
}

// nextPhase returns the phase that the managers take a move to now, and why; "" if it stays in its phase.
func (p *planner) nextPhase(m *spec.VolumeMove) (phase, message string) {
	if !m.Active() {
		return "", ""
	}
	if m.Phase == spec.MoveStarting {
		return p.afterStart(m)
	}
	for _, id := range []string{m.From, m.To} {
		if n := p.s.nodes[id]; !isReady(n) && !outlasts(m, id, n) {
			return spec.MoveFailed, p.s.nodeName(id) + " " + unavailable(n)
		}
	}
	if m.Drain && m.Phase == spec.MoveCopying && keeps(p.s.nodes[m.From]) {
		return spec.MoveFailed, p.s.nodeName(m.From) + " is no longer drained"
	}
	if m.Phase != spec.MoveStopping {
		return "", ""
	}
	holders := p.s.volumes.holders(m.From, m.Volumes...)
	if m.Failover {
		return p.afterFailoverStop(holders), ""
	}
	if !slices.ContainsFunc(holders, func(t *task) bool { return t.Service != "" || t.Live() }) {
		return spec.MoveFinishing, ""
	}
	if why := p.sourceObstacle(m); why != "" {
		return spec.MoveFailed, why
	}
	return "", ""
}

// afterStart is nextPhase for a move whose replicas start on the target.
func (p *planner) afterStart(m *spec.VolumeMove) (phase, message string) {
	to, from := p.s.nodes[m.To], p.s.nodes[m.From]
	_, writers := p.s.volumes.moveGroup(m.To, m.Volumes...)
	writers = slices.DeleteFunc(writers, func(r replica) bool { return !r.active() || r.runsOn(m.To) })
	if p.s.level >= levels.V1_2 { // a task that has failed for good before the move gets no successor on the target
		writers = slices.DeleteFunc(writers, func(r replica) bool {
			_, failures := r.failuresOn(m)
			return r.rests() && failures == 0
		})
	}
	if len(writers) == 0 && to != nil && to.Status == spec.NodeReady {
		if from == nil || m.Failover {
			return spec.MoveDone, ""
		}
		return spec.MoveRemoving, ""
	}
	// The source's copy is still the same as the target's while no task can have opened that one.
	held := len(p.s.volumes.holders(m.To, m.Volumes...)) > 0
	undoable := !m.Opened && !held && from != nil && from.Status == spec.NodeReady
	undoable = undoable && !m.Failover
	why, final := "", false
	for _, r := range writers {
		if t, tries := r.failuresOn(m); t != nil {
			_, _, restarts := p.restart(r.v, t)
			why = fmt.Sprintf("task %s failed on %s: %s", t.Name, p.s.nodeName(m.To), t.publicWhy())
			final = final || tries >= moveTries || !restarts && !t.holds()
		}
	}
	switch {
	case to == nil || to.Status != spec.NodeReady:
		why = p.s.nodeName(m.To) + " " + unavailable(to)
		final = to == nil || slices.ContainsFunc(writers, func(r replica) bool { return !r.v.waitsForData() })
		undoable = undoable && to != nil
	case why == "" && !held:
		why = p.unfit(p.plansOf(m, writers), to)
		final = why != ""
	}
	switch {
	case why != "" && undoable:
		return spec.MoveFailed, why
	case final && m.Failover:
		return spec.MoveDone, why
	case final:
		return spec.MoveDone, "its old copy was kept, because " + why
	}
	return "", ""
}

// runsOn reports whether the slot's task runs on a node, or has completed there.
func (r replica) runsOn(node string) bool {
	return slices.ContainsFunc(r.v.slot(r.slot), func(t *task) bool {
		done := t.Status.State == spec.TaskComplete && (t.Node == node || !r.v.Spec.Restarts(spec.TaskComplete))
		return t.Desired == spec.DesiredRunning && (done || running(t) && t.Node == node)
	})
}

// failuresOn returns the slot's last task that has failed on a move's target since the move got there, and how
// many have.
func (r replica) failuresOn(m *spec.VolumeMove) (last *task, count int) {
	for _, t := range r.v.slot(r.slot) {
		failed := t.Status.State == spec.TaskFailed || t.Status.State == spec.TaskRejected
		if failed && t.Node == m.To && t.Version > m.Version {
			last, count = t, count+1
		}
	}
	return last, count
}
