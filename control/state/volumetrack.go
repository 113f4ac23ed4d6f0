package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// This file keeps the ledger up to date as tasks start and end.

// levelVolumes is the feature level from which the managers keep track of volumes, and nodes can move them.
const levelVolumes = 8

func (s *State) tracksVolumes() bool { return s.level >= levelVolumes }

// taskVolumes are the named volumes of a task that has a node.
type taskVolumes struct {
	Names []string `json:"names,omitempty" level:"8"`
	// Opened is set once its program may have written to them.
	Opened bool `json:"opened,omitempty" level:"8"`
	// Lacks is the data that it started without; nil: none.
	Lacks *lack `json:"lacks,omitempty" level:"8"`
}

// lack is a copy of a volume that a replica should have started on.
type lack struct {
	Volume  string `json:"volume,omitempty" level:"8"`
	Node    string `json:"node,omitempty" level:"8"` // ID
	Message string `json:"message,omitempty" level:"8"`
}

// mounts reports whether the task has one of the volumes.
func (t *task) mounts(names ...string) bool {
	return slices.ContainsFunc(t.volumes.Names, func(name string) bool { return slices.Contains(names, name) })
}

// holders returns the tasks that a node has, or may have, with one of the volumes, oldest first.
func (s *State) holders(node string, names ...string) (out []*task) {
	if n := s.nodes[node]; n != nil {
		for _, t := range n.tasks {
			if t.holds() && t.mounts(names...) {
				out = append(out, t)
			}
		}
	}
	return byAge(out)
}

// usesOf returns the volumes that a task's own template names.
func (s *State) usesOf(t *task) []spec.VolumeUse {
	v := s.services[t.Service]
	if v == nil {
		return t.Spec.VolumeUses()
	}
	then := v.Service
	then.Spec.Task = t.Spec
	return then.VolumeUses(t.Slot)
}

// serviceNamed returns the service of a name, or nil.
func (s *State) serviceNamed(name string) *service { return s.services[s.svcNames[name]] }

// claimVolumes notes that a task's node will create those of its volumes that it lacks.
func (s *State) claimVolumes(t *task) {
	if !s.tracksVolumes() || len(t.Spec.Mounts) == 0 {
		return
	}
	t.volumes = taskVolumes{}
	for _, u := range s.usesOf(t) {
		t.volumes.Names = append(t.volumes.Names, u.Name)
		s.volumes.ensure(u.Name, t.Node, s.index)
	}
}

// releaseVolumes has a task's node list its volumes again: the task may not have created or filled them.
func (s *State) releaseVolumes(t *task) {
	for _, name := range t.volumes.Names {
		if s.volumes.copyOn(name, t.Node) != nil {
			s.volumes.ensure(name, t.Node, s.index)
		}
	}
}

// hasRun reports whether a status shows that the task's program was started.
func hasRun(st spec.TaskStatus) bool {
	return st.State >= spec.TaskStarting && st.State <= spec.TaskComplete || st.Listened || st.ExitCode != 0
}

// openVolumes notes that a task's program has started, and makes its node the home of its slot.
func (s *State) openVolumes(t *task) {
	if len(t.volumes.Names) == 0 || t.volumes.Opened {
		return
	}
	t.volumes.Opened = true
	v := s.services[t.Service]
	for _, u := range s.usesOf(t) {
		if !u.Writes || !t.mounts(u.Name) {
			continue
		}
		if m := s.moveAt(u.Name, t.Node); m != nil && m.To == t.Node {
			m.Opened = true
		}
		if s.volumes.copyOn(u.Name, t.Node) == nil {
			continue // it has moved away, and the node refuses to mount it
		}
		vol, c := s.volumes.ensure(u.Name, t.Node, s.index)
		switch {
		case v == nil || v.Spec.Global():
		case s.replaced(v, t) && vol.home(v.Spec.Name, t.Slot, u.Own) != "":
			c.LeftBy = v.Spec.Name // it ran while its node was cut off
		default:
			s.noteLack(v, t, u, vol, c)
			s.settleOn(v, t.Slot, u, vol, c)
		}
		c.Empty = false
	}
}

// replaced reports whether a later task of t's slot has started.
func (s *State) replaced(v *service, t *task) bool {
	return !t.Live() && slices.ContainsFunc(v.slot(t.Slot), func(o *task) bool { return o.seq > t.seq && o.volumes.Opened })
}

// noteLack records it if a replica starts on a copy that isn't the one with its data.
func (s *State) noteLack(v *service, t *task, u spec.VolumeUse, vol *volume, c *volumeCopy) {
	data := s.dataOf(v, t.Slot, u)
	if len(data.copies) == 0 || slices.Contains(data.copies, c) {
		return
	}
	had := data.copies[0]
	if had.Mounted && c.Mounted || !had.Mounted && had.Empty {
		return
	}
	what := "an older copy"
	if c.Empty {
		what = "a new copy"
	}
	message := fmt.Sprintf("started on %s of volume %s: the newer data is on %s", what, u.Name, s.copyNode(had))
	if data.mine {
		had.LeftBy = v.Spec.Name
		vol.rehome(had.Node, "", func(service string) bool { return s.serviceNamed(service) == nil })
	} else {
		message = fmt.Sprintf("started on %s of volume %s: another service uses the copy on %s", what, u.Name, s.copyNode(had))
	}
	s.setLack(v, t, lack{u.Name, had.Node, message})
}

func (s *State) setLack(v *service, t *task, l lack) {
	t.volumes.Lacks = &l
	s.event("volume", "diverge", l.Volume, l.Volume, "service", v.Spec.Name, "task", t.Name, "node", s.nodeName(t.Node),
		"message", l.Message)
}

// settleOn makes a copy the home of a slot.
func (s *State) settleOn(v *service, slot int, u spec.VolumeUse, vol *volume, c *volumeCopy) {
	if u.Own {
		delete(vol.homes, v.Spec.Name)
	}
	vol.rehome(c.Node, "", func(service string) bool { return s.serviceNamed(service) == nil })
	vol.setHome(v.Spec.Name, slot, c.Node)
	if c.Used = s.index; c.LeftBy == v.Spec.Name || s.serviceNamed(c.LeftBy) == nil {
		c.LeftBy = ""
	}
	s.dropOrphansOf(vol)
}

// copyNode returns the name of a copy's node.
func (s *State) copyNode(c *volumeCopy) string { return cmp.Or(c.Removed, s.nodeName(c.Node)) }

// dropHomes forgets where a slot that was scaled away had the volumes that the other replicas go on to use.
func (s *State) dropHomes(v *service, slot int) {
	if v.Spec.Replicas == 0 {
		return
	}
	for _, u := range v.VolumeUses(slot) {
		if vol := s.volumes.byName[u.Name]; vol != nil && len(vol.homes[v.Spec.Name]) > 1 {
			delete(vol.homes[v.Spec.Name], slot)
		}
	}
}

// writers returns the names of the existing services that have a home on a node's copy, sorted.
func (s *State) writers(vol *volume, node string) (out []string) {
	for _, service := range slices.Sorted(maps.Keys(vol.homes)) {
		if s.serviceNamed(service) != nil && vol.hasHome(service, node) {
			out = append(out, service)
		}
	}
	return out
}

// orphanVolumes keeps of a removed node's copies those that replicas wait for.
func (s *State) orphanVolumes(n *node) {
	for _, vol := range s.volumes.byNode[n.ID] {
		vol.copies[n.ID].Removed = n.Name
		s.dropOrphansOf(vol)
	}
	delete(s.volumes.changed, n.ID)
	for _, m := range s.volumes.moves {
		if m.Leftover == n.ID {
			if m.Leftover = ""; m.Phase == spec.MoveRemoving {
				m.Phase = spec.MoveDone
			}
		}
	}
}

// dropOrphans forgets the copies on removed nodes that no replica waits for.
func (s *State) dropOrphans() {
	for node, volumes := range s.volumes.byNode {
		if s.nodes[node] == nil {
			for _, vol := range volumes {
				s.dropOrphansOf(vol)
			}
		}
	}
}

func (s *State) dropOrphansOf(vol *volume) {
	for node, c := range vol.copies {
		if c.Removed != "" && len(s.writers(vol, node)) == 0 {
			s.volumes.drop(vol, node)
		}
	}
}

// adoptVolumes fills the ledger from the tasks of a cluster that reaches levelVolumes. Its services keep failing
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
			if s.claimVolumes(t); t.started != 0 || hasRun(t.Status) {
				s.openVolumes(t)
			}
		}
	}
	s.events = s.events[:events] // these tasks started long ago
}
