package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// A node that is down may only be cut off, and work on. So a job's task that was lost with it gets no successor until
// its end is known. To tell whether its program has started at all, the node asks first: see [spec.Task.AsksFirst].

// asksFirst reports whether a node asks before it starts a task of a service, which may be nil.
func (s *State) asksFirst(v *service, n *node) bool {
	return v != nil && v.Spec.Mode == spec.ModeReplicatedJob && min(s.rules, n.Level) >= levels.V1_2
}

// neverStarted reports whether a task was lost before its node could start the program.
func (t *task) neverStarted() bool {
	lost := t.Status.State == spec.TaskLost && t.AsksFirst
	return lost && t.was < spec.TaskStarting && t.started == 0
}

// mayWorkOn reports whether a lost task holds its job up. The task of a global job holds up only its own node.
func (s *State) mayWorkOn(v *service, t *task) bool {
	switch {
	case s.level < levels.V1_2 || v.Spec.Mode != spec.ModeReplicatedJob:
		return false
	case t.Status.State != spec.TaskLost || !t.holds():
		return false
	case t.neverStarted() || t.seq <= v.past.Waived:
		return false
	}
	return t.Spec.Lease() == 0 || s.writers.index(t.ID) >= 0
}

// lostAtWork returns the lost tasks that hold a job up.
func (s *State) lostAtWork(v *service) []*task {
	return slices.DeleteFunc(slices.Clone(v.tasks), func(t *task) bool { return !s.mayWorkOn(v, t) })
}

// lostText says what a job waits for, and how its user ends the wait.
func (s *State) lostText(v *service, t *task) string {
	node := s.nodeName(t.Node)
	return fmt.Sprintf("the job waits, because this task may still run on %s: bring %[1]s back, or make sure that it is off and run %s",
		node, advice.ReplaceReplicas.For(v.Spec.Name))
}

// staysLost reports whether a task of a global job was lost with its node. Its retry would keep the run from ending, and
// so all other nodes from their next runs.
func (s *State) staysLost(v *service, t *task) bool {
	return s.rules >= levels.V1_2 && v.Spec.Global() && t.Status.State == spec.TaskLost
}

// waiveLostTasks keeps the tasks that were lost before the upgrade from holding their jobs up.
func waiveLostTasks(s *State) {
	for _, v := range s.services {
		for _, t := range v.tasks {
			if s.mayWorkOn(v, t) {
				v.past.Waived = max(v.past.Waived, t.seq)
			}
		}
	}
}
