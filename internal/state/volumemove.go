package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// This file has the commands that take a move of volumes through its phases; volumemoveplan.go has the leader's
// part. The ledger has the source's copy until the target has a verified one on its disk, and then only the
// target's. No task gets the copy that isn't in the ledger.

// MoveVolume begins the move of a volume, with the other volumes of the replicas that write to it.
type MoveVolume struct {
	ID     string `json:"id,omitempty" level:"8"`
	Name   string `json:"name,omitempty" level:"8"`
	From   string `json:"from,omitempty" level:"8"` // ref; empty: the node whose copy is in use
	To     string `json:"to,omitempty" level:"8"`   // ref
	Cancel bool   `json:"cancel,omitempty" level:"8"`
	GiveUp bool   `json:"give_up,omitempty" level:"22"` // forget the copy on From instead
	Now    int64  `json:"now,omitempty" level:"8"`      // Unix milliseconds, the leader's clock
	// Failover is the ID of the standby that the replicas start on instead.
	Failover string `json:"failover,omitempty" level:"30"`
}

// MoveStep is a node's word that it has done its part of a move's phase.
type MoveStep struct {
	Move    string `json:"move,omitempty" level:"8"` // ID
	Result  string `json:"result,omitempty" level:"8"`
	Message string `json:"message,omitempty" level:"8"`
}

// Results of a [MoveStep].
const (
	StepPrecopied = "precopied" // the target has most of the data
	StepCopied    = "copied"    // the target has all of it, verified and on its disk
	StepOlder     = "older"     // the target of a failover has the standby's copy, without the last changes
	StepFailed    = "failed"    // the target has given up
	StepRemoved   = "removed"   // the leftover copy is gone
	StepKept      = "kept"      // the leftover copy can't be removed
)

// movesKept is how many moves are remembered after their end.
const movesKept = 64

func (vs *volumes) allMoves() []spec.VolumeMove {
	out := make([]spec.VolumeMove, len(vs.moves))
	for i, m := range vs.moves {
		out[i] = *m
	}
	return out
}

func (vs *volumes) moveImages(m spec.VolumeMove, node string) (out []spec.Container) {
	if m.To != node || m.Phase != spec.MoveCopying {
		return nil
	}
	_, writers := vs.moveGroup(m.From, m.Volumes...)
	for _, r := range writers {
		if r.active() {
			out = append(out, r.v.Spec.Task.Container)
		}
	}
	return out
}

func (vs *volumes) moveByID(id string) *spec.VolumeMove {
	if i := slices.IndexFunc(vs.moves, func(m *spec.VolumeMove) bool { return m.ID == id }); i >= 0 {
		return vs.moves[i]
	}
	return nil
}

// activeMove returns the active move of a volume, or nil.
func (vs *volumes) activeMove(name string) *spec.VolumeMove {
	for _, m := range vs.moves {
		if m.Active() && slices.Contains(m.Volumes, name) {
			return m
		}
	}
	return nil
}

// moveAt returns the move that has a node's copy of a volume in its hands, or nil.
func (vs *volumes) moveAt(name, node string) *spec.VolumeMove {
	for _, m := range vs.moves {
		if (m.Leftover == node || m.Active() && (m.From == node || m.To == node)) && slices.Contains(m.Volumes, name) {
			return m
		}
	}
	return nil
}

// blocks reports whether no task may start with a move's volumes on a node.
func blocks(m *spec.VolumeMove, node string) bool {
	switch m.Phase {
	case spec.MoveCopying:
		return node == m.To
	case spec.MoveStopping, spec.MoveFinishing:
		return node == m.From || node == m.To
	case spec.MoveStarting:
		return node == m.From
	}
	return node == m.Leftover
}

// evicted reports whether a task has to stop for the move of one of its volumes.
func (vs *volumes) evicted(t *task) bool { return vs.evictedBy(t) != nil }

// evictedBy returns the move that a task has to stop for, or nil.
func (vs *volumes) evictedBy(t *task) *spec.VolumeMove {
	if len(t.volumes.Names) == 0 {
		return nil
	}
	for _, m := range vs.moves {
		if m.Phase == spec.MoveStopping && m.From == t.Node && t.mounts(m.Volumes...) {
			return m
		}
	}
	return nil
}

// replica is a slot of a service.
type replica struct {
	v    *service
	slot int
}

// active reports whether the slot is to have a task.
func (r replica) active() bool {
	return slices.ContainsFunc(r.v.slot(r.slot), wanted)
}

// moveGroup returns the volumes that have to leave a node together with the given ones, sorted, and the replicas
// that write to them. A volume that one of these replicas or a reader only reads is taken along in a drain.
func (vs *volumes) moveGroup(node string, names ...string) (volumes []string, writers []replica) {
	volumes = slices.Clone(names)
	n := vs.env.nodeWithID(node)
	addOthers := func(r replica) {
		for _, d := range vs.allDataOf(r.v, r.slot) {
			if d.binds && d.on(node) && !slices.Contains(volumes, d.volume) &&
				(!d.reads || n != nil && !keeps(n) && vs.carried(d.volume, n)) {
				volumes = append(volumes, d.volume)
			}
		}
	}
	for i := 0; i < len(volumes); i++ {
		vol := vs.byName[volumes[i]]
		if vol == nil {
			continue
		}
		for _, service := range vs.writers(vol, node) {
			for _, r := range vs.replicasAt(vs.env.serviceNamed(service), vol, node) {
				if !slices.Contains(writers, r) {
					writers = append(writers, r)
				}
				addOthers(r)
			}
		}
		for _, r := range vs.readersAt(vol.name, node) {
			addOthers(r)
		}
		for _, name := range vs.companions(vol.name, node) {
			if !slices.Contains(volumes, name) {
				volumes = append(volumes, name)
			}
		}
	}
	slices.Sort(volumes)
	return volumes, writers
}

// replicasAt returns the slots of a service that write to a node's copy of a volume.
func (vs *volumes) replicasAt(v *service, vol *volume, node string) (out []replica) {
	slots := slices.Collect(maps.Keys(vol.homes[v.Spec.Name]))
	if v.Spec.Replicas == 1 || len(v.sharedWrites()) > 0 {
		for _, t := range v.tasks { // it may have another slot now
			slots = append(slots, t.Slot)
		}
	}
	slices.Sort(slots)
	for _, slot := range slices.Compact(slots) {
		if slices.ContainsFunc(vs.allDataOf(v, slot), func(d data) bool { return d.volume == vol.name && d.mine && d.on(node) }) {
			out = append(out, replica{v, slot})
		}
	}
	return out
}

func (vs *volumes) move(c *MoveVolume) Result {
	if !vs.tracked() {
		return Result{Err: failf(ErrLevel, "moving a volume needs all managers at feature level %d", levels.V0_3)}
	}
	if c.GiveUp {
		return vs.giveUp(c.Name, c.From)
	}
	if c.Cancel {
		return vs.cancelMove(c)
	}
	if m := vs.moveByID(c.ID); m != nil { // the answer to an earlier try was lost
		return moveResult(m)
	}
	if c.Failover != "" {
		return vs.failover(c)
	}
	to, err := vs.env.node(c.To)
	if err != nil {
		return Result{Err: err}
	}
	if m := vs.activeMove(c.Name); m != nil && m.To == to.ID {
		return moveResult(m)
	}
	from, err := vs.moveSource(c.Name, c.From)
	if err != nil {
		return Result{Err: err}
	}
	m := &spec.VolumeMove{ID: c.ID, From: from, To: to.ID}
	if m.Volumes, _ = vs.moveGroup(from, c.Name); from == to.ID {
		m.Phase, m.Volumes = spec.MoveDone, []string{c.Name}
		return moveResult(m)
	}
	if err := vs.env.checkID("move", c.ID); err != nil {
		return Result{Err: err}
	}
	if err := vs.beginMove(m, c.Now); err != nil {
		return Result{Err: err}
	}
	return moveResult(m)
}

func moveResult(m *spec.VolumeMove) Result {
	out := *m
	return Result{Move: &out}
}

// moveSource returns the ID of the node that a volume is to be moved from.
func (vs *volumes) moveSource(name, ref string) (string, error) {
	vol := vs.byName[name]
	if vol == nil {
		return "", fmt.Errorf("%w: 'shoal volume ls --all-nodes' lists all of them", &NotFoundError{"volume", name})
	}
	if ref != "" {
		n, err := vs.env.node(ref)
		if err != nil {
			return "", err
		}
		return n.ID, nil
	}
	var copies []*volumeCopy
	for _, node := range slices.Sorted(maps.Keys(vol.copies)) {
		if len(vs.writers(vol, node)) > 0 {
			copies = append(copies, vol.copies[node])
		}
	}
	if copies == nil {
		copies = vol.newest()
	}
	if len(copies) != 1 {
		var names []string
		for _, c := range copies {
			names = append(names, vs.copyNode(c))
		}
		return "", failf(ErrInvalid, "volume %s has a copy on each of %s: choose one with --from NODE", name, spec.FormatNames(names))
	}
	return copies[0].Node, nil
}

func (vs *volumes) beginMove(m *spec.VolumeMove, now int64) error {
	if why := vs.env.moveJudge(now).moveObstacle(m); why != "" {
		return failf(ErrInUse, "can't move %s to %s: %s", volumesText(m.Volumes), vs.env.nodeName(m.To), why)
	}
	if sb := vs.standbyOn(m.To, m); sb != nil {
		m.Standby = sb.ID
	}
	vs.addMove(m)
	vs.setMovePhase(m, spec.MoveCopying, "", now)
	return nil
}

// addMove adds a move, and forgets the oldest ones that have ended.
func (vs *volumes) addMove(m *spec.VolumeMove) {
	over := 0
	for i, old := range slices.Backward(vs.moves) {
		if !old.Active() && old.Leftover == "" {
			if over++; over >= movesKept {
				vs.moves = slices.Delete(vs.moves, i, i+1)
			}
		}
	}
	vs.moves = append(vs.moves, m)
}

func volumesText(names []string) string {
	if len(names) == 1 {
		return spec.DataName(names[0])
	}
	return "volumes " + spec.FormatNames(names)
}

func (vs *volumes) cancelMove(c *MoveVolume) Result {
	m := vs.activeMove(c.Name)
	switch {
	case m == nil:
		return Result{Err: failf(ErrNotFound, "volume %s is not being moved", c.Name)}
	case m.Phase == spec.MoveStarting:
		return Result{Err: failf(ErrInUse, "volume %s is on %s already: move it back after its replica has started",
			c.Name, vs.env.nodeName(m.To))}
	case m.Drain:
		return Result{Err: failf(ErrInUse, "volume %s moves because %s is drained: run %s",
			c.Name, vs.env.nodeName(m.From), advice.EndDrain.For(vs.env.nodeName(m.From)))}
	}
	vs.setMovePhase(m, spec.MoveFailed, "it was canceled", c.Now)
	return moveResult(m)
}

func (vs *volumes) expects(node string, step MoveStep) bool {
	m := vs.moveByID(step.Move)
	if m == nil {
		return false
	}
	switch step.Result {
	case StepPrecopied:
		// The target repeats this step until the budget lets the move stop its replicas.
		return node == m.To && m.Phase == spec.MoveCopying && vs.env.moveJudge(0).moveWait(m).Text == ""
	case StepCopied:
		return node == m.To && m.Phase == spec.MoveFinishing
	case StepOlder:
		return node == m.To && m.Phase == spec.MoveFinishing && m.Failover
	case StepFailed:
		return node == m.To && m.Active() && m.Phase != spec.MoveStarting
	case StepRemoved, StepKept:
		return node == m.Leftover
	}
	return false
}

func (vs *volumes) takeStep(node string, step MoveStep, now int64) {
	if !vs.expects(node, step) {
		return
	}
	m, message := vs.moveByID(step.Move), strings.ToValidUTF8(step.Message[:min(len(step.Message), maxMessage)], "")
	switch step.Result {
	case StepPrecopied:
		if why := vs.env.moveJudge(now).moveObstacle(m); why != "" {
			vs.setMovePhase(m, spec.MoveFailed, why, now)
		} else {
			vs.setMovePhase(m, spec.MoveStopping, "", now)
		}
	case StepCopied, StepOlder:
		m.Lossless = m.Failover && step.Result == StepCopied
		_, writers := vs.moveGroup(m.From, m.Volumes...)
		for _, r := range writers {
			vs.env.resumeUpdate(r.v, m.From, now)
		}
		vs.setMovePhase(m, spec.MoveStarting, "", now)
	case StepFailed:
		vs.setMovePhase(m, spec.MoveFailed, message, now)
	default:
		m.Leftover, m.Version, vs.changed[node] = "", vs.env.Index(), vs.env.Index()
		if m.Phase != spec.MoveRemoving {
			return
		}
		if step.Result == StepKept {
			message = "its old copy can't be removed: " + message
		}
		vs.setMovePhase(m, spec.MoveDone, message, now)
	}
}

// scheduleMove carries out an OpMove, or returns false and changes nothing.
func (vs *volumes) scheduleMove(op ScheduleOp, now int64) bool {
	if op.Move == nil || !vs.tracked() {
		return false
	}
	m := vs.moveByID(op.Move.ID)
	if m == nil {
		next := spec.VolumeMove{ID: op.Move.ID, Volumes: op.Move.Volumes, From: op.Move.From, To: op.Move.To, Drain: true}
		return op.Version == 0 && len(next.Volumes) > 0 && vs.beginMove(&next, now) == nil
	}
	// The tasks that decided the step may have changed since, without a change of the move.
	if phase, _ := vs.env.moveJudge(now).nextPhase(m); m.Version != op.Version || phase == "" || phase != op.Move.Phase {
		return false
	}
	vs.setMovePhase(m, op.Move.Phase, op.Move.Message, now)
	return true
}

// setMovePhase takes a move to a phase, and the ledger with it.
func (vs *volumes) setMovePhase(m *spec.VolumeMove, phase, message string, now int64) {
	was := m.Phase
	m.Phase, m.Message, m.Changed, m.Version = phase, message, now, vs.env.Index()
	vs.env.replanAll()
	if phase == spec.MoveStarting {
		vs.dropStandbys(func(sb *spec.Standby) bool { return sb.ID == m.Standby })
	}
	for _, name := range m.Volumes {
		switch {
		case m.Failover && phase == spec.MoveStarting:
			vs.takeOverFrom(name, m)
		case m.Failover:
		case phase == spec.MoveStarting:
			vs.transfer(name, m.From, m.To, vs.env.Index())
		case phase == spec.MoveFailed && was == spec.MoveStarting:
			vs.transfer(name, m.To, m.From, vs.env.Index())
		case phase == spec.MoveDone && message != "" && vs.env.nodeWithID(m.From) != nil:
			_, c := vs.ensure(name, m.From, vs.env.Index())
			c.Empty = false
		}
		if phase != spec.MoveStopping && phase != spec.MoveFinishing && phase != spec.MoveRemoving {
			vs.env.event("volume", moveAction(m), name, name, "phase", phase, "from", vs.env.nodeName(m.From), "to", vs.env.nodeName(m.To),
				"message", message)
		}
	}
	switch {
	case m.Failover: // either copy may be the last one
	case phase == spec.MoveRemoving:
		m.Leftover = m.From
	case phase == spec.MoveFailed && (was == spec.MoveFinishing || was == spec.MoveStarting) && vs.env.nodeWithID(m.To) != nil:
		m.Leftover = m.To
	}
	for _, node := range []string{m.From, m.To} {
		if vs.env.nodeWithID(node) != nil {
			vs.changed[node] = vs.env.Index()
		}
	}
}

// abandonMoves ends all moves of a cluster that is made anew, and has no copy removed: the state may be older than
// what the nodes have done.
func (vs *volumes) abandonMoves(now int64) {
	const why = "the cluster was recovered"
	for _, m := range vs.moves {
		if m.Phase == spec.MoveStarting || m.Phase == spec.MoveRemoving {
			vs.setMovePhase(m, spec.MoveDone, why, now)
		} else if m.Active() {
			vs.setMovePhase(m, spec.MoveFailed, why, now)
		}
		m.Leftover = ""
	}
	vs.restored = vs.env.Index()
	if vs.env.Level() >= levels.V1_2 {
		vs.recovered = now
	}
}
