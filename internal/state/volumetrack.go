package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// This file keeps the ledger up to date as tasks start and end.

func (vs *volumes) tracked() bool { return vs.env.Level() >= levels.V0_3 }

func (vs *volumes) followsData() bool { return vs.env.Level() >= levels.V0_4 }

// taskVolumes are the named volumes of a task that has a node.
type taskVolumes struct {
	Names []string `json:"names,omitempty" level:"8"`
	// Opened is set once its program may have written to them.
	Opened bool `json:"opened,omitempty" level:"8"`
	// Lacks is the data that it started without; nil: none.
	Lacks *lack `json:"lacks,omitempty" level:"8"`
	// Stays is set for a reader that only an upgrade would have moved.
	Stays bool `json:"stays,omitempty" level:"22"`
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
func (vs *volumes) holders(node string, names ...string) (out []*task) {
	if n := vs.env.nodeWithID(node); n != nil {
		for _, t := range n.tasks {
			if t.holds() && t.mounts(names...) {
				out = append(out, t)
			}
		}
	}
	return byAge(out)
}

// usesOf returns the volumes that a task's own template names.
func (vs *volumes) usesOf(t *task) []spec.VolumeUse {
	v := vs.env.serviceOf(t)
	if v == nil {
		return t.Spec.VolumeUses()
	}
	if v.storage == nil {
		then := v.Service
		then.Spec.Task = *t.Spec
		return then.VolumeUses(t.Slot)
	}
	uses := v.namedUses(t.Spec, t.Slot)
	for _, name := range v.keptBy(t) {
		uses = append(uses, spec.VolumeUse{Name: name, Writes: true, Own: !v.Spec.Global()})
	}
	return uses
}

// writes reports whether a task's own template writes to a volume.
func (vs *volumes) writes(t *task, name string) bool {
	return slices.ContainsFunc(vs.usesOf(t), func(u spec.VolumeUse) bool { return u.Name == name && u.Writes })
}

// claim notes that a task's node will create those of its volumes that it lacks.
func (vs *volumes) claim(t *task) {
	if !vs.tracked() || len(t.Spec.Mounts)+len(t.Inherited) == 0 {
		return
	}
	t.volumes = taskVolumes{}
	for _, u := range vs.usesOf(t) {
		t.volumes.Names = append(t.volumes.Names, u.Name)
		vs.ensure(u.Name, t.Node, vs.env.Index())
	}
}

// release has a task's node list its volumes again: the task may not have created or filled them.
func (vs *volumes) release(t *task) {
	for _, name := range t.volumes.Names {
		if vs.copyOn(name, t.Node) != nil {
			vs.ensure(name, t.Node, vs.env.Index())
		}
	}
	vs.dropUnused(t.Node, t.volumes.Names)
}

// hasRun reports whether a status shows that the task's program was started.
func hasRun(st spec.TaskStatus) bool {
	return st.State >= spec.TaskStarting && st.State <= spec.TaskComplete || st.Listened || st.ExitCode != 0
}

// open notes that a task's program has started, and makes its node the home of its slot.
func (vs *volumes) open(t *task) {
	if len(t.volumes.Names) == 0 || t.volumes.Opened {
		return
	}
	t.volumes.Opened = true
	vs.openUses(t, vs.usesOf(t))
}

// openUses is open for some of a task's volumes.
func (vs *volumes) openUses(t *task, uses []spec.VolumeUse) {
	v := vs.env.serviceOf(t)
	for _, u := range uses {
		if !u.Writes || !t.mounts(u.Name) {
			continue
		}
		if m := vs.moveAt(u.Name, t.Node); m != nil && m.To == t.Node {
			m.Opened = true
		}
		if vs.copyOn(u.Name, t.Node) == nil {
			continue // it has moved away, and the node refuses to mount it
		}
		vol, c := vs.ensure(u.Name, t.Node, vs.env.Index())
		switch {
		case v == nil || v.Spec.Global():
		case vs.surplus(v, t, u.Own, vol):
			c.Empty = false
			vs.leaveCopy(v, vol, c)
		case vs.replaced(v, t) && vol.home(v.Spec.Name, t.Slot, u.Own) != "":
			c.LeftBy = v.Spec.Name // it ran while its node was cut off
		default:
			vs.noteSecond(v, t.Slot, u, vol, c)
			vs.noteLack(v, t, u, vol, c)
			vs.settleOn(v, t.Slot, u, vol, c)
			if c.Lost && !vs.guarded(vol, t.Node) {
				c.Lost, c.Created = false, 0
				vs.noteRecreated(vol, vs.env.nodeWithID(t.Node))
			}
		}
		c.Empty = false
	}
}

// replaced reports whether a later task of t's slot has started.
func (vs *volumes) replaced(v *service, t *task) bool {
	return !t.Live() && slices.ContainsFunc(v.slot(t.Slot), func(o *task) bool { return o.seq > t.seq && o.volumes.Opened })
}

// noteLack records it if a replica starts on a copy that isn't the one with its data.
func (vs *volumes) noteLack(v *service, t *task, u spec.VolumeUse, vol *volume, c *volumeCopy) {
	data := vs.dataOf(v, t.Slot, u)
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
	message := fmt.Sprintf("started on %s of %s: the newer data is on %s", what, spec.DataName(u.Name), vs.copyNode(had))
	if had.Lost {
		message = fmt.Sprintf("started on %s of volume %s: %s has lost the one with its data", what, u.Name, vs.copyNode(had))
	}
	if data.mine && !c.Second {
		had.LeftBy = v.Spec.Name
		vol.rehome(had.Node, "", func(service string) bool { return vs.env.serviceNamed(service) == nil })
	} else {
		message = fmt.Sprintf("started on %s of %s: another service uses the copy on %s", what, spec.DataName(u.Name), vs.copyNode(had))
	}
	vs.setLack(v, t, lack{u.Name, had.Node, message})
}

func (vs *volumes) setLack(v *service, t *task, l lack) {
	t.volumes.Lacks = &l
	vs.env.event("volume", "diverge", l.Volume, l.Volume, "service", v.Spec.Name, "task", t.Name, "node", vs.env.nodeName(t.Node),
		"message", l.Message)
}

// settleOn makes a copy the home of a slot.
func (vs *volumes) settleOn(v *service, slot int, u spec.VolumeUse, vol *volume, c *volumeCopy) {
	var had map[int]string
	vol.forgetBackups()
	if vs.followsData() {
		vs.noteExtra(v, u.Own, vol, c)
		if u.Own && len(vol.copies) > 1 {
			had = vol.homes[v.Spec.Name]
			vs.env.replanAll() // for its readers
		}
	}
	for _, node := range had {
		vs.touch(node)
	}
	if u.Own {
		delete(vol.homes, v.Spec.Name)
	}
	vol.rehome(c.Node, "", func(service string) bool { return vs.env.serviceNamed(service) == nil })
	vol.setHome(v.Spec.Name, slot, c.Node)
	if c.Used = vs.env.Index(); c.LeftBy == v.Spec.Name || vs.env.serviceNamed(c.LeftBy) == nil {
		c.LeftBy = ""
	}
	vs.leaveCopies(v, vol, had)
}

// copyNode returns the name of a copy's node.
func (vs *volumes) copyNode(c *volumeCopy) string { return cmp.Or(c.Removed, vs.env.nodeName(c.Node)) }

// writers returns the names of the existing services that have a home on a node's copy, sorted.
func (vs *volumes) writers(vol *volume, node string) (out []string) {
	for _, service := range slices.Sorted(maps.Keys(vol.homes)) {
		if vs.env.serviceNamed(service) != nil && vol.hasHome(service, node) {
			out = append(out, service)
		}
	}
	return out
}

// orphan keeps of a removed node's copies those that replicas wait for.
func (vs *volumes) orphan(n *node) {
	for _, vol := range vs.byNode[n.ID] {
		vol.copies[n.ID].Removed = n.Name
		vs.takeOver(vol)
		vs.dropOrphansOf(vol)
	}
	delete(vs.changed, n.ID)
	for _, m := range vs.moves {
		if m.Leftover == n.ID {
			if m.Leftover = ""; m.Phase == spec.MoveRemoving {
				m.Phase = spec.MoveDone
			}
		}
	}
}

// dropOrphans forgets the copies on removed nodes that no replica waits for.
func (vs *volumes) dropOrphans() {
	for node, volumes := range vs.byNode {
		if vs.env.nodeWithID(node) == nil {
			for _, vol := range volumes {
				vs.dropOrphansOf(vol)
			}
		}
	}
}

func (vs *volumes) dropOrphansOf(vol *volume) {
	for node, c := range vol.copies {
		if c.Removed != "" && len(vs.writers(vol, node)) == 0 && vs.standbyOf(vol.name, node) == nil {
			vs.drop(vol, node)
		}
	}
}
