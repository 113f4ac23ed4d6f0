package state

import (
	"fmt"
	"maps"
	"slices"
	"strings"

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
	Now    int64  `json:"now,omitempty" level:"8"` // Unix milliseconds, the leader's clock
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
	StepFailed    = "failed"    // the target has given up
	StepRemoved   = "removed"   // the leftover copy is gone
	StepKept      = "kept"      // the leftover copy can't be removed
)

// movesKept is how many moves are remembered after their end.
const movesKept = 64

// Moves returns the moves of volumes, oldest first.
func (s *State) Moves() []spec.VolumeMove {
	out := make([]spec.VolumeMove, len(s.volumes.moves))
	for i, m := range s.volumes.moves {
		out[i] = *m
	}
	return out
}

// MoveImages returns the containers of the replicas that a move takes to a node, while the node copies their volumes.
func (s *State) MoveImages(m spec.VolumeMove, node string) (out []spec.Container) {
	if m.To != node || m.Phase != spec.MoveCopying {
		return nil
	}
	_, writers := s.moveGroup(m.From, m.Volumes...)
	for _, r := range writers {
		if r.active() {
			out = append(out, r.v.Spec.Task.Container)
		}
	}
	return out
}

func (s *State) moveByID(id string) *spec.VolumeMove {
	if i := slices.IndexFunc(s.volumes.moves, func(m *spec.VolumeMove) bool { return m.ID == id }); i >= 0 {
		return s.volumes.moves[i]
	}
	return nil
}

// activeMove returns the active move of a volume, or nil.
func (s *State) activeMove(name string) *spec.VolumeMove {
	for _, m := range s.volumes.moves {
		if m.Active() && slices.Contains(m.Volumes, name) {
			return m
		}
	}
	return nil
}

// moveAt returns the move that has a node's copy of a volume in its hands, or nil.
func (s *State) moveAt(name, node string) *spec.VolumeMove {
	for _, m := range s.volumes.moves {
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
func (s *State) evicted(t *task) bool {
	return len(t.volumes.Names) > 0 && slices.ContainsFunc(s.volumes.moves, func(m *spec.VolumeMove) bool {
		return m.Phase == spec.MoveStopping && m.From == t.Node && t.mounts(m.Volumes...)
	})
}

// replica is a slot of a service.
type replica struct {
	v    *service
	slot int
}

// active reports whether the slot is to have a task.
func (r replica) active() bool {
	return slices.ContainsFunc(r.v.slot(r.slot), func(t *task) bool { return t.Desired == spec.DesiredRunning })
}

// moveGroup returns the volumes that have to leave a node together with the given ones, sorted, and the replicas
// that write to them.
func (s *State) moveGroup(node string, names ...string) (volumes []string, writers []replica) {
	volumes = slices.Clone(names)
	for i := 0; i < len(volumes); i++ {
		vol := s.volumes.byName[volumes[i]]
		if vol == nil {
			continue
		}
		for _, service := range s.writers(vol, node) {
			for _, r := range s.replicasAt(s.serviceNamed(service), vol, node) {
				if !slices.Contains(writers, r) {
					writers = append(writers, r)
				}
				for _, d := range s.allDataOf(r.v, r.slot) {
					if d.binds && d.on(node) && !slices.Contains(volumes, d.volume) {
						volumes = append(volumes, d.volume)
					}
				}
			}
		}
	}
	slices.Sort(volumes)
	return volumes, writers
}

// replicasAt returns the slots of a service that write to a node's copy of a volume.
func (s *State) replicasAt(v *service, vol *volume, node string) (out []replica) {
	slots := slices.Collect(maps.Keys(vol.homes[v.Spec.Name]))
	if v.Spec.Replicas == 1 {
		for _, t := range v.tasks { // it may have another slot now
			slots = append(slots, t.Slot)
		}
	}
	slices.Sort(slots)
	for _, slot := range slices.Compact(slots) {
		if slices.ContainsFunc(s.allDataOf(v, slot), func(d data) bool { return d.volume == vol.name && d.mine && d.on(node) }) {
			out = append(out, replica{v, slot})
		}
	}
	return out
}

func (s *State) moveVolume(c *MoveVolume) Result {
	if !s.tracksVolumes() {
		return Result{Err: failf(ErrLevel, "moving a volume needs all managers at feature level %d", levelVolumes)}
	}
	if c.Cancel {
		return s.cancelMove(c)
	}
	if m := s.moveByID(c.ID); m != nil { // the answer to an earlier try was lost
		return moveResult(m)
	}
	to, err := s.node(c.To)
	if err != nil {
		return Result{Err: err}
	}
	if m := s.activeMove(c.Name); m != nil && m.To == to.ID {
		return moveResult(m)
	}
	from, err := s.moveSource(c.Name, c.From)
	if err != nil {
		return Result{Err: err}
	}
	m := &spec.VolumeMove{ID: c.ID, From: from, To: to.ID}
	if m.Volumes, _ = s.moveGroup(from, c.Name); from == to.ID {
		m.Phase, m.Volumes = spec.MoveDone, []string{c.Name}
		return moveResult(m)
	}
	if err := s.checkID("move", c.ID); err != nil {
		return Result{Err: err}
	}
	if err := s.beginMove(m, c.Now); err != nil {
		return Result{Err: err}
	}
	return moveResult(m)
}

func moveResult(m *spec.VolumeMove) Result {
	out := *m
	return Result{Move: &out}
}

// moveSource returns the ID of the node that a volume is to be moved from.
func (s *State) moveSource(name, ref string) (string, error) {
	vol := s.volumes.byName[name]
	if vol == nil {
		return "", fmt.Errorf("%w: 'shoal volume ls --all-nodes' lists all of them", &NotFoundError{"volume", name})
	}
	if ref != "" {
		n, err := s.node(ref)
		if err != nil {
			return "", err
		}
		return n.ID, nil
	}
	var copies []*volumeCopy
	for _, node := range slices.Sorted(maps.Keys(vol.copies)) {
		if len(s.writers(vol, node)) > 0 {
			copies = append(copies, vol.copies[node])
		}
	}
	if copies == nil {
		copies = vol.newest()
	}
	if len(copies) != 1 {
		var names []string
		for _, c := range copies {
			names = append(names, s.copyNode(c))
		}
		return "", failf(ErrInvalid, "volume %s has a copy on each of %s: choose one with --from NODE", name, spec.FormatNames(names))
	}
	return copies[0].Node, nil
}

func (s *State) beginMove(m *spec.VolumeMove, now int64) error {
	if why := newPlanner(s, now).moveObstacle(m); why != "" {
		return failf(ErrInUse, "can't move %s to %s: %s", volumesText(m.Volumes), s.nodeName(m.To), why)
	}
	over := 0
	for i, old := range slices.Backward(s.volumes.moves) {
		if !old.Active() && old.Leftover == "" {
			if over++; over >= movesKept {
				s.volumes.moves = slices.Delete(s.volumes.moves, i, i+1)
			}
		}
	}
	s.volumes.moves = append(s.volumes.moves, m)
	s.setMovePhase(m, spec.MoveCopying, "", now)
	return nil
}

func volumesText(names []string) string {
	if len(names) == 1 {
		return "volume " + names[0]
	}
	return "volumes " + spec.FormatNames(names)
}

func (s *State) cancelMove(c *MoveVolume) Result {
	m := s.activeMove(c.Name)
	switch {
	case m == nil:
		return Result{Err: failf(ErrNotFound, "volume %s is not being moved", c.Name)}
	case m.Phase == spec.MoveStarting:
		return Result{Err: failf(ErrInUse, "volume %s is on %s already: move it back after its replica has started",
			c.Name, s.nodeName(m.To))}
	case m.Drain:
		return Result{Err: failf(ErrInUse, "volume %s moves because %s is drained: run 'shoal node update --availability active %[2]s'",
			c.Name, s.nodeName(m.From))}
	}
	s.setMovePhase(m, spec.MoveFailed, "it was canceled", c.Now)
	return moveResult(m)
}

// ExpectsStep reports whether a node's step would change a move.
func (s *State) ExpectsStep(node string, step MoveStep) bool {
	m := s.moveByID(step.Move)
	if m == nil {
		return false
	}
	switch step.Result {
	case StepPrecopied:
		return node == m.To && m.Phase == spec.MoveCopying
	case StepCopied:
		return node == m.To && m.Phase == spec.MoveFinishing
	case StepFailed:
		return node == m.To && m.Active() && m.Phase != spec.MoveStarting
	case StepRemoved, StepKept:
		return node == m.Leftover
	}
	return false
}

func (s *State) takeStep(node string, step MoveStep, now int64) {
	if !s.ExpectsStep(node, step) {
		return
	}
	m, message := s.moveByID(step.Move), strings.ToValidUTF8(step.Message[:min(len(step.Message), maxMessage)], "")
	switch step.Result {
	case StepPrecopied:
		if why := newPlanner(s, now).moveObstacle(m); why != "" {
			s.setMovePhase(m, spec.MoveFailed, why, now)
		} else {
			s.setMovePhase(m, spec.MoveStopping, "", now)
		}
	case StepCopied:
		s.resumeUpdates(m, now)
		s.setMovePhase(m, spec.MoveStarting, "", now)
	case StepFailed:
		s.setMovePhase(m, spec.MoveFailed, message, now)
	default:
		m.Leftover, m.Version, s.volumes.changed[node] = "", s.index, s.index
		if m.Phase != spec.MoveRemoving {
			return
		}
		if step.Result == StepKept {
			message = "its old copy can't be removed: " + message
		}
		s.setMovePhase(m, spec.MoveDone, message, now)
	}
}

// resumeUpdates lets the updates go on that were paused because their new constraints exclude a move's source.
func (s *State) resumeUpdates(m *spec.VolumeMove, now int64) {
	_, writers := s.moveGroup(m.From, m.Volumes...)
	for _, r := range writers {
		from := s.nodes[m.From]
		if u := r.v.Update; u != nil && u.State == spec.UpdatePaused && from != nil && !allow(s.rulesOf(r.v), from.Node) {
			r.v.Update = &spec.UpdateStatus{State: spec.Updating, StartedAt: now, Since: s.since(), Message: "update in progress"}
		}
	}
}

// scheduleMove carries out an OpMove, or returns false and changes nothing.
func (s *State) scheduleMove(op ScheduleOp, now int64) bool {
	if op.Move == nil || !s.tracksVolumes() {
		return false
	}
	m := s.moveByID(op.Move.ID)
	if m == nil {
		next := spec.VolumeMove{ID: op.Move.ID, Volumes: op.Move.Volumes, From: op.Move.From, To: op.Move.To, Drain: true}
		return op.Version == 0 && len(next.Volumes) > 0 && s.beginMove(&next, now) == nil
	}
	// The tasks that decided the step may have changed since, without a change of the move.
	if phase, _ := newPlanner(s, now).nextPhase(m); m.Version != op.Version || phase == "" || phase != op.Move.Phase {
		return false
	}
	s.setMovePhase(m, op.Move.Phase, op.Move.Message, now)
	return true
}

// setMovePhase takes a move to a phase, and the ledger with it.
func (s *State) setMovePhase(m *spec.VolumeMove, phase, message string, now int64) {
	was := m.Phase
	m.Phase, m.Message, m.Changed, m.Version = phase, message, now, s.index
	s.stirred = s.index
	for _, name := range m.Volumes {
		switch {
		case phase == spec.MoveStarting:
			s.volumes.transfer(name, m.From, m.To, s.index)
		case phase == spec.MoveFailed && was == spec.MoveStarting:
			s.volumes.transfer(name, m.To, m.From, s.index)
		case phase == spec.MoveDone && message != "" && s.nodes[m.From] != nil:
			_, c := s.volumes.ensure(name, m.From, s.index)
			c.Empty = false
		}
		if phase != spec.MoveStopping && phase != spec.MoveFinishing && phase != spec.MoveRemoving {
			s.event("volume", "move", name, name, "phase", phase, "from", s.nodeName(m.From), "to", s.nodeName(m.To),
				"message", message)
		}
	}
	switch {
	case phase == spec.MoveRemoving:
		m.Leftover = m.From
	case phase == spec.MoveFailed && (was == spec.MoveFinishing || was == spec.MoveStarting) && s.nodes[m.To] != nil:
		m.Leftover = m.To
	}
	for _, node := range []string{m.From, m.To} {
		if s.nodes[node] != nil {
			s.volumes.changed[node] = s.index
		}
	}
}

// abandonMoves ends all moves of a cluster that is made anew, and has no copy removed: the state may be older than
// what the nodes have done.
func (s *State) abandonMoves(now int64) {
	const why = "the cluster was recovered"
	for _, m := range s.volumes.moves {
		if m.Phase == spec.MoveStarting || m.Phase == spec.MoveRemoving {
			s.setMovePhase(m, spec.MoveDone, why, now)
		} else if m.Active() {
			s.setMovePhase(m, spec.MoveFailed, why, now)
		}
		m.Leftover = ""
	}
	s.volumes.restored = s.index
}
