package state

import "github.com/shoalnet/shoal/spec"

// A service that is updated stop-first has at most one task in each slot that runs, or may
// run: such tasks write to the same files, or have a lock that the next one needs. So no
// task of a slot gets a node before the node of the one before it has released that. The
// planner keeps to it, and what carries a plan out checks it again.

// occupied tells whether a task other than but keeps a slot of a service from having
// another one now. Always false for services that are updated start-first.
func (s *State) occupied(v *service, slot int, but *task) bool {
	if s.writers.wait(v, slot, but, s.removed).Code != "" {
		return true
	}
	if policy(v).Order != spec.StopFirst {
		return false
	}
	if s.occupies(v, slot, but) {
		return true
	}
	// A service that was removed and created again has the same volumes.
	for _, o := range s.removed {
		if o != v && o.Spec.Name == v.Spec.Name && s.occupies(o, slot, but) {
			return true
		}
	}
	return false
}

func (s *State) occupies(v *service, slot int, but *task) bool {
	for _, t := range v.slot(slot) {
		if t != but && s.mayRun(t) {
			return true
		}
	}
	return false
}

// mayRun tells whether a task's node has it, or may have. A node that is down is out of
// reach, and nobody waits for it. Once it is back, its lost tasks count until it has
// released them.
func (s *State) mayRun(t *task) bool {
	n := s.nodes[t.Node]
	return t.holds() && n != nil && n.Status != spec.NodeDown
}
