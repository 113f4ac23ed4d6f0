package state

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// A node that is down may only be cut off, and its tasks may still write to shared storage. So a replica that has such files
// to itself gets no successor until its node has reported its end or was removed, unless a lease ends it.

// allowsWriters reports whether the user has said that two tasks of a service may write to the same files.
func (v *service) allowsWriters() bool {
	return v.Spec.SharesFiles || v.Spec.Update != nil && v.Spec.Update.Overlap
}

// exclusiveFiles returns the shared storage that only one task of a service writes to.
func (v *service) exclusiveFiles(t *task) (names []string) {
	if v.storage == nil || v.Spec.Global() {
		return nil
	}
	for _, m := range t.Spec.Mounts {
		kind := v.storage.kind(t.Spec, m)
		u, _ := v.DataUse(m, t.Slot)
		remote := kind == spec.StorageShared || kind == spec.StoragePlugin
		if u.Own && u.Writes && remote {
			names = append(names, u.Name)
		}
	}
	return names
}

// rival returns a task on a node that is down, and that may still write to the files of a slot's next task. removed are the
// removed services that still have tasks.
func (w *writers) rival(v *service, slot int, removed map[string]*service) (rival *task, node, files string) {
	if v.storage == nil || v.allowsWriters() || !v.Spec.Task.WritesNode() {
		return nil, "", ""
	}
	look := func(of *service, tasks []*task) {
		for _, t := range tasks {
			down, at := w.unleased([]*task{t})
			if down == nil || rival != nil && rival.seq < t.seq {
				continue
			}
			names := of.exclusiveFiles(t)
			if i := slices.IndexFunc(names, func(name string) bool { return v.writesTo(slot, name) }); i >= 0 {
				rival, node, files = t, at, spec.DataName(names[i])
			}
		}
	}
	if v.Spec.Replicas > 1 {
		look(v, v.slot(slot))
	} else {
		look(v, v.tasks) // the only replica isn't always in the same slot
	}
	for _, o := range removed {
		look(o, o.tasks)
	}
	return rival, node, files
}

// writesTo reports whether the replica in a slot writes to a volume or directory, wherever that is.
func (v *service) writesTo(slot int, name string) bool {
	return slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool {
		u, _ := v.DataUse(m, slot)
		return u.Writes && u.Name == name
	})
}
