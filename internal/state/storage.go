package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A service's spec doesn't say where its replicas write. An image has volumes of its own, and a path may be a socket, a
// local directory or shared storage. The nodes report that, and the service remembers it.

// storage is what the managers have learned of a service's mounts.
type storage struct {
	// Kinds has the kind of each mount that a node has seen, by its DataSource.
	Kinds map[string]string `json:"kinds,omitempty" level:"30"`
	// Several is set once the service has had several replicas.
	Several bool         `json:"several,omitempty" level:"30"`
	Kept    []keptVolume `json:"kept,omitempty" level:"30"` // sorted by slot
}

// newStorage returns the storage of a service, or nil below levels.V1_2.
func newStorage(level int, learned storage) *storage {
	if level < levels.V1_2 {
		return nil
	}
	return &learned
}

// snapshot returns the zero value for nil.
func (st *storage) snapshot() storage { return *cmp.Or(st, &storage{}) }

// kind returns the kind of a mount, or "" if no node has told it yet.
func (st *storage) kind(t *spec.TaskSpec, m spec.Mount) string {
	kind := cmp.Or(m.StorageKind(), st.Kinds[m.DataSource()])
	if t.SingleWriter && kind != spec.StorageNone && spec.IsDirectory(m.DataSource()) {
		return spec.StorageShared // its user knows better than a list of file systems
	}
	return kind
}

// onNode reports whether the ledger follows a mount: it is a volume without settings, or a directory that may be local.
func (v *service) onNode(t *spec.TaskSpec, m spec.Mount) bool {
	if !spec.IsDirectory(m.DataSource()) {
		return m.Type == spec.MountVolume && len(m.DriverOpts) == 0 && m.StorageKind() == ""
	}
	return !v.Spec.Global() && cmp.Or(v.storage.kind(t, m), spec.StorageLocal) == spec.StorageLocal
}

// VolumeUses returns the volumes and directories that the replica in a slot has on its node.
func (v *service) VolumeUses(slot int) []spec.VolumeUse {
	if v.storage == nil {
		return v.Service.VolumeUses(slot)
	}
	uses := v.namedUses(&v.Spec.Task, slot)
	for _, k := range v.inheritance(slot) {
		uses = append(uses, spec.VolumeUse{Name: k.Volume, Writes: true, Own: !v.Spec.Global()})
	}
	return uses
}

// namedUses returns the volumes and directories that a template names. Replicas that stay together all own them.
func (v *service) namedUses(t *spec.TaskSpec, slot int) (uses []spec.VolumeUse) {
	for _, m := range t.Mounts {
		if !v.onNode(t, m) {
			continue
		}
		if u, ok := v.DataUse(m, slot); ok {
			uses = spec.AddUse(uses, u)
		}
	}
	if v.keepsTogether(uses) {
		for i := range uses {
			uses[i].Own = true
		}
	}
	return uses
}

// keepsTogether reports whether several replicas with these uses run on one node, so that they see the same files. Replicas
// that have data of their own are meant to be apart.
func (v *service) keepsTogether(uses []spec.VolumeUse) bool {
	return v.Spec.Replicas > 1 && v.waitsForData() && !slices.ContainsFunc(uses, func(u spec.VolumeUse) bool { return u.Own && u.Writes })
}

// sharedWrites returns the volumes and directories to which all replicas write on one node.
func (v *service) sharedWrites() []spec.VolumeUse {
	if v.storage == nil || v.Spec.Replicas < 2 || v.hasSlotData() {
		return nil
	}
	return slices.DeleteFunc(v.namedUses(&v.Spec.Task, 1), func(u spec.VolumeUse) bool { return !u.Own || !u.Writes })
}

// hasSlotData reports whether the service writes to a volume or a directory for each slot.
func (v *service) hasSlotData() bool {
	if v.storage == nil {
		return v.hasSlotVolumes()
	}
	many := v.Service
	many.Spec.Replicas = 2
	return slices.ContainsFunc(v.Spec.Task.Mounts, func(m spec.Mount) bool {
		u, _ := many.DataUse(m, 1)
		return u.Own && u.Writes && v.onNode(&v.Spec.Task, m)
	})
}

// hasMounts reports whether the service's replicas may have volumes or directories.
func (v *service) hasMounts() bool { return len(v.Spec.Task.Mounts) > 0 || v.KeepsVolumes }

// aloneOnHost reports whether the service is a single host task, which may write to any directory of its node. A single
// writer has its files on shared storage.
func (v *service) aloneOnHost() bool {
	alone := v.Spec.Replicas == 1 && !v.Spec.Job()
	return alone && v.Spec.Task.Image == "" && !v.Spec.Task.SingleWriter
}

// kindOf returns the kind that a node has told of a volume or directory of a slot, or "".
func (v *service) kindOf(slot int, name string) string {
	for _, m := range v.Spec.Task.Mounts {
		if u, ok := v.DataUse(m, slot); ok && u.Name == name {
			return v.storage.kind(&v.Spec.Task, m)
		}
	}
	return ""
}

// learned returns the service's storage after a node has told what a task has.
func (v *service) learned(t *task, found []spec.Storage) storage {
	next := storage{Kinds: map[string]string{}, Several: v.storage.Several, Kept: v.keptAfter(t, found)}
	templates := []*spec.TaskSpec{&v.Spec.Task, t.Spec}
	if v.Previous != nil {
		templates = append(templates, &v.Previous.Task)
	}
	for _, template := range templates {
		for _, m := range template.Mounts {
			if kind := v.storage.Kinds[m.DataSource()]; kind != "" {
				next.Kinds[m.DataSource()] = kind
			}
		}
	}
	for _, f := range found {
		i := slices.IndexFunc(t.Spec.Mounts, func(m spec.Mount) bool { return m.At(f.Path) })
		if i >= 0 && f.Kind != "" && !v.Spec.Global() {
			next.Kinds[t.Spec.Mounts[i].DataSource()] = f.Kind
		}
	}
	return next
}

// StorageIsNews reports whether the state has to change for what a node tells of a task's mounts.
func (q Data) StorageIsNews(node, taskID string, found []spec.Storage) bool {
	t := q.p.s.tasks[taskID]
	if t == nil || t.Node != node {
		return false
	}
	v := q.p.s.services[t.Service]
	if v == nil || v.storage == nil {
		return false
	}
	next := v.learned(t, found)
	return !maps.Equal(next.Kinds, v.storage.Kinds) || !slices.Equal(next.Kept, v.storage.Kept)
}

// reportStorage takes up what a node tells of its tasks' mounts.
func (s *State) reportStorage(c *ReportTasks) {
	for _, id := range slices.Sorted(maps.Keys(c.Storage)) {
		if !s.Data().StorageIsNews(c.Node, id, c.Storage[id]) {
			continue
		}
		t := s.tasks[id]
		v := s.services[t.Service]
		next := v.learned(t, c.Storage[id])
		concerned := []*task{t}
		if !maps.Equal(next.Kinds, v.storage.Kinds) {
			concerned = v.tasks
		}
		*v.storage = next
		v.KeepsVolumes = v.keepsAny()
		for _, o := range concerned {
			s.volumes.reclaim(o)
		}
		s.volumes.forgetShared(v)
		s.stirService(v)
	}
}
