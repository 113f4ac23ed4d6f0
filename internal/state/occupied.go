package state

import (
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A service that is updated stop-first has at most one task in each slot that runs, or may
// run: such tasks write to the same files, or have a lock that the next one needs. So no
// task of a slot gets a node before the node of the one before it has released that. The
// planner keeps to it, and what carries a plan out checks it again.

// occupied tells whether a task other than but keeps a slot of a service from having
// another one now. Services that are updated start-first wait only for leases, addresses and predecessors.
func (s *State) occupied(v *service, slot int, but *task) bool {
	if s.writers.wait(v, slot, but, s.removed).Code != "" || s.slotAddrs().busy(v, slot) || s.succeeds(v) {
		return true
	}
	if policy(v).Order != spec.StopFirst {
		return false
	}
	if s.occupies(v, slot, but) || s.holdsInheritance(v, slot, but) {
		return true
	}
	// A service that was removed and created again has the same volumes.
	for _, o := range s.removed {
		if o != v && o.Spec.Name == v.Spec.Name && s.occupies(o, slot, but) {
			return true
		}
	}
	if s.level < levels.V0_4 {
		return false
	}
	for _, o := range s.removed { // and so has a renamed one
		if slices.ContainsFunc(o.tasks, func(t *task) bool { return s.mayRun(t) && writeSame(*t.Spec, v.Spec.Task) }) {
			return true
		}
	}
	// The only replica isn't always in the same slot.
	if !v.Spec.Global() && v.Spec.Replicas == 1 && v.Spec.Task.WritesNode() &&
		slices.ContainsFunc(v.tasks, func(t *task) bool { return t.Desired == spec.DesiredRemove && s.mayRun(t) }) {
		return true
	}
	return slices.ContainsFunc(s.volumes.formerWriters(v, slot), s.mayRun)
}

// holdsInheritance reports whether a task other than but still has a volume that a slot inherits.
func (s *State) holdsInheritance(v *service, slot int, but *task) bool {
	if v.Spec.Global() {
		return false // no other slot has it
	}
	return slices.ContainsFunc(v.inheritance(slot), func(k spec.Storage) bool {
		return slices.ContainsFunc(v.tasks, func(t *task) bool { return t != but && t.mounts(k.Volume) && s.mayRun(t) })
	})
}

// predecessors counts the ending tasks of the removed services with a name. It leaves out lost tasks and those of nodes
// that are down, which may never report. Once the node of such a task is back, a stop-first service waits for it.
func (s *State) predecessors(name string) (ending int) {
	for _, v := range s.removed {
		if !s.sameName(v.Spec.Name, name) {
			continue
		}
		for _, t := range v.tasks {
			inReach := s.level < levels.V1_2 || s.mayRun(t)
			if inReach && t.holds() && t.Status.State != spec.TaskLost {
				ending++
			}
		}
	}
	return ending
}

// succeeds reports whether a service's tasks wait for those of a removed service with its name. These may have its
// volumes, its ports and its addresses.
func (s *State) succeeds(v *service) bool {
	return s.level >= levels.V1_0 && s.predecessors(v.Spec.Name) > 0
}

// writeSame reports whether two templates write to the same directory or named volume.
func writeSame(a, b spec.TaskSpec) bool {
	return slices.ContainsFunc(a.Mounts, func(m spec.Mount) bool {
		return slices.ContainsFunc(b.Mounts, func(o spec.Mount) bool {
			return m.Type == o.Type && m.Source == o.Source && m.Source != "" && !m.ReadOnly && !o.ReadOnly
		})
	})
}

// formerWriters returns the tasks that write to a slot's own volumes, though their services no longer do.
func (vs *volumes) formerWriters(v *service, slot int) (out []*task) {
	for _, u := range v.VolumeUses(slot) {
		vol := vs.byName[u.Name]
		if vol == nil || !u.Own || !u.Writes {
			continue
		}
		for node := range vol.copies {
			for _, t := range vs.holders(node, u.Name) {
				o := vs.env.serviceOf(t)
				if o != nil && o.ID != v.ID && vs.writes(t, u.Name) && (o.removed || !o.use(t.Slot, u.Name).Writes) {
					out = append(out, t)
				}
			}
		}
	}
	return out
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
