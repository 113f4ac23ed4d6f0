package state

import (
	"iter"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file is the border between the volumes and the rest of the state.

// volumes is the part of the state that knows where named volumes are, and moves them. Only its methods change the
// ledger and the volumes of tasks. The planner reads both.
type volumes struct {
	ledger
	env volumesEnv
}

// volumesEnv is all that the volumes use of the rest of the state. They don't change its nodes and services.
type volumesEnv interface {
	partEnv
	Level() int

	node(ref string) (*node, error)
	nodeWithID(id string) *node
	nodeName(id string) string
	serviceOf(t *task) *service
	serviceNamed(name string) *service
	twinsOf(v *service, earlier []string) []*service

	pinnedTo(v *service, n *node) bool
	hostsAll(v *service, node string) bool
	moveJudge(now int64) moveJudge
	resumeUpdate(v *service, from string, now int64)
	replanAll()
}

// moveJudge answers the questions about a move that depend on where tasks fit.
type moveJudge interface {
	moveObstacle(m *spec.VolumeMove) string
	failoverObstacle(m *spec.VolumeMove) string
	moveWait(m *spec.VolumeMove) Wait
	nextPhase(m *spec.VolumeMove) (phase, message string)
}

func (s *State) moveJudge(now int64) moveJudge { return newPlanner(s, now) }

// nodeWithID returns the node with an ID, or nil.
func (s *State) nodeWithID(id string) *node { return s.nodes[id] }

// serviceOf returns a task's service, or nil.
func (s *State) serviceOf(t *task) *service { return s.services[t.Service] }

// serviceNamed returns the service of a name, or nil.
func (s *State) serviceNamed(name string) *service { return s.services[s.svcNames[name]] }

// pinnedTo reports whether a service's constraints allow only one node. A drain stops such a service, like any
// other that can't run elsewhere.
func (s *State) pinnedTo(v *service, n *node) bool {
	rules := s.taskRules(v.Spec.Constraints, v.Spec.Networks, "", 0)
	if len(v.Spec.Constraints)+len(s.pinned(v.Spec.Networks)) == 0 || !allow(rules, n.Node) {
		return false
	}
	return !slices.ContainsFunc(s.order, func(o *node) bool { return o != n && allow(rules, o.Node) })
}

// hostsAll reports whether a service's settings let all of its replicas run on one node.
func (s *State) hostsAll(v *service, node string) bool {
	takeTurns := v.Spec.Job() && s.level >= levels.V1_2
	tooMany := v.Spec.MaxPerNode > 0 && v.Spec.MaxPerNode < v.Spec.Replicas
	samePort := v.Spec.Replicas > 1 && len(HostPorts(v.Service)) > 0
	if !takeTurns && (tooMany || samePort) {
		return false
	}
	n := s.nodes[node]
	return n == nil || !slices.ContainsFunc(s.rulesOf(v), func(r rule) bool { return !r.lapses && !r.fits(n.Node) })
}

// resumeUpdate continues an update that was paused because its new constraints exclude the source of a move.
func (s *State) resumeUpdate(v *service, from string, now int64) {
	n := s.nodes[from]
	if u := v.Update; u != nil && u.State == spec.UpdatePaused && n != nil && !allow(s.rulesOf(v), n.Node) {
		v.Update = &spec.UpdateStatus{State: spec.Updating, StartedAt: now, Since: s.since(), Message: "update in progress"}
	}
}

// replanAll makes the leader plan every service again.
func (s *State) replanAll() { s.stirred = s.index }

// adoptVolumes fills the ledger from the tasks of a cluster that reaches levels.V0_3. Its services keep failing
// over.
func (s *State) adoptVolumes() {
	for _, v := range s.services {
		v.failsOver = true
	}
	events := len(s.events)
	tasks := byAge(slices.Collect(maps.Values(s.tasks)))
	for _, live := range []bool{false, true} { // a replica that runs has the last word
		for _, t := range tasks {
			if t.Live() != live || s.nodes[t.Node] == nil {
				continue
			}
			if s.volumes.claim(t); t.started != 0 || hasRun(t.Status) {
				s.volumes.open(t)
			}
		}
	}
	s.events = s.events[:events] // these tasks started long ago
}

// Moves returns the moves of volumes, oldest first.
func (s *State) Moves() []spec.VolumeMove { return s.volumes.allMoves() }

// MoveImages returns the containers of the replicas that a move takes to a node, while the node copies their volumes.
func (s *State) MoveImages(m spec.VolumeMove, node string) []spec.Container {
	return s.volumes.moveImages(m, node)
}

// ExpectsStep reports whether a node's step would change a move.
func (s *State) ExpectsStep(node string, step MoveStep) bool {
	return s.volumes.expects(node, step)
}

// VolumeCopies returns the copies of all volumes, by name, then by the node's name.
func (s *State) VolumeCopies() []VolumeCopy {
	return s.volumes.copiesOf(slices.Collect(maps.Keys(s.volumes.byName)))
}

// VolumeStacks yields the name of each copy of a volume that is labeled with a stack, and that stack.
func (s *State) VolumeStacks() iter.Seq2[string, string] { return s.volumes.stacks() }

// VolumesIndex returns the index of the last change to a node's copies or moves. It returns 0 if the managers don't
// keep track of volumes.
func (s *State) VolumesIndex(node string) uint64 {
	return s.volumes.indexOf(node)
}

// VolumeNews returns the Found and Gone of a report that brings the state in line with a node's list.
func (s *State) VolumeNews(node string, index uint64, list []FoundVolume) (found []FoundVolume, gone []string) {
	return s.volumes.news(node, index, list)
}
