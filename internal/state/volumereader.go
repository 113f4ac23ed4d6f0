package state

import (
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A reader is a replica that mounts another replica's own volume read-only. It runs where that replica has its data:
// it waits for that node, moves with the volume, and returns to it.

// use returns how the replica in a slot mounts a volume. The result has no Name if it doesn't.
func (v *service) use(slot int, volume string) spec.VolumeUse {
	if v != nil {
		for _, u := range v.VolumeUses(slot) {
			if u.Name == volume {
				return u
			}
		}
	}
	return spec.VolumeUse{}
}

// written returns the one copy of a volume that replicas write to as their own, or else wrote to last. It returns nil
// if there are several, or none.
func (vs *volumes) written(vol *volume) *volumeCopy {
	now, earlier := map[string]bool{}, map[string]bool{}
	for service, slots := range vol.homes {
		v := vs.env.serviceNamed(service)
		for slot, node := range slots {
			switch u := v.use(slot, vol.name); {
			case vol.copies[node].Second:
			case !u.Writes, v.Spec.Job() && vs.knowsSecondWriters():
				earlier[node] = true
			case !u.Own:
				return nil
			default:
				now[vol.home(service, slot, true)] = true
			}
		}
	}
	if len(now) == 0 {
		now = earlier
	}
	for node := range now {
		if c := vol.copies[node]; len(now) == 1 && !c.Mounted {
			return c
		}
	}
	return nil
}

// readsVolume reports whether a task's template mounts a volume or a directory read-only.
func readsVolume(t *task) bool {
	return len(t.volumes.Names) > 0 &&
		slices.ContainsFunc(t.Spec.Mounts, func(m spec.Mount) bool { return m.ReadOnly && m.Type != spec.MountTmpfs })
}

// astray returns the data that a reader should see, if its task has another copy.
func (vs *volumes) astray(v *service, t *task) (data, bool) {
	if !vs.followsData() || !readsVolume(t) {
		return data{}, false
	}
	for _, d := range vs.allDataOf(v, t.Slot) {
		elsewhere := d.reads && !d.unwritten && !d.on(t.Node)
		if elsewhere && t.mounts(d.volume) && vs.activeMove(d.volume) == nil {
			return d, true
		}
	}
	return data{}, false
}

// returns reports whether a reader's task is to be replaced by one on the node with the data.
func (vs *volumes) returns(v *service, t *task) bool {
	d, ok := vs.astray(v, t)
	return ok && d.binds && !t.volumes.Stays && v.waitsForData() && !d.copies[0].Lost && assignable(vs.env.nodeWithID(d.copies[0].Node))
}

// carried reports whether a drain takes a volume along for its readers. It doesn't if a writer is pinned to the node,
// or leaves without the data.
func (vs *volumes) carried(name string, n *node) bool {
	vol := vs.byName[name]
	for _, service := range vs.writers(vol, n.ID) {
		v := vs.env.serviceNamed(service)
		for _, r := range vs.replicasAt(v, vol, n.ID) {
			live := slices.ContainsFunc(v.slot(r.slot), (*task).Live)
			if vs.env.pinnedTo(v, n) || live && v.Spec.OnMissingVolume == spec.MissingVolumeEmpty {
				return false
			}
		}
	}
	return true
}

// readersAt returns the replicas that read a node's copy of a volume now, and are bound to it.
func (vs *volumes) readersAt(name, node string) (out []replica) {
	if !vs.followsData() {
		return nil
	}
	for _, t := range vs.holders(node, name) {
		v := vs.env.serviceOf(t)
		if t.Live() && readsVolume(t) && slices.ContainsFunc(vs.allDataOf(v, t.Slot), func(d data) bool {
			return d.volume == name && d.reads && d.binds && d.on(node)
		}) {
			out = append(out, replica{v, t.Slot})
		}
	}
	return out
}

// readerWarning says that a task reads another copy than the one that is written. Its Kind is empty if it doesn't, or if
// its user has chosen that.
func (vs *volumes) readerWarning(v *service, t *task) VolumeWarning {
	d, ok := vs.astray(v, t)
	if !ok || !d.binds || !v.waitsForData() {
		return VolumeWarning{}
	}
	c := d.copies[0]
	w := VolumeWarning{Kind: spec.VolumeReader, Volume: d.volume, Service: v.Spec.Name, Node: c.Node, Slot: t.Slot}
	w.Message = fmt.Sprintf("reads the copy of %s on %s, but the data is written on %s",
		spec.DataName(d.volume), vs.env.nodeName(t.Node), vs.copyNode(c))
	w.Hint = fmt.Sprintf("it returns to %s when that node can take it", vs.copyNode(c))
	if t.volumes.Stays {
		w.Hint = fmt.Sprintf("it goes to %s with its next update", vs.copyNode(c))
	}
	return w
}
