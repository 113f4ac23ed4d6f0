// Package taskvolumes decides which volumes a container gets, and which of them go with it. The runtime of containers
// and the simulated one of the tests both follow it.
package taskvolumes

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// Mounts returns a task's mounts with the volumes of its image, and with those that it inherits. store may be nil.
func Mounts(t runtime.Task, imageVolumes []string, store *volume.Store) []spec.Mount {
	return t.Spec.MountsWith(imageVolumes, t.Inherited, func(m spec.Mount) bool {
		if store == nil {
			return false
		}
		_, err := store.Get(m.VolumeName(t.ID))
		return !errors.Is(err, volume.ErrNotFound)
	})
}

// Wanted returns the volume that a task's mount uses, or creates.
func Wanted(t runtime.Task, m spec.Mount) volume.Volume {
	want := volume.Volume{Name: m.VolumeName(t.ID), Labels: m.Labels, Options: m.DriverOpts, Plugin: spec.VolumePlugin(m.Driver)}
	if Kept(t.KeepsVolumes, t.Inherited, m) {
		want.Labels = KeptLabels(t.Spec, m)
	} else if m.Source == "" {
		want.Task = t.ID
	}
	return want
}

// Kept reports whether a task's successors inherit the volume of a mount. keeps and inherited are as in [spec.Task].
func Kept(keeps bool, inherited []spec.Storage, m spec.Mount) bool {
	if !m.Unnamed() {
		return slices.Contains(inherited, spec.Storage{Path: m.Path(), Volume: m.Source})
	}
	plain := len(m.DriverOpts) == 0 && spec.VolumePlugin(m.Driver) == ""
	holdsData := plain && !m.ReadOnly && !spec.Scratch(m.Target)
	return keeps && holdsData
}

// KeptLabels returns the labels of such a volume. It belongs to the task's stack.
func KeptLabels(t spec.TaskSpec, m spec.Mount) map[string]string {
	labels := map[string]string{}
	maps.Copy(labels, m.Labels)
	if stack := spec.StackOf(t.Labels); stack != "" {
		labels[spec.LabelStack] = stack
	}
	return labels
}

// InUse returns the names of the containers that have each volume.
type InUse func(context.Context) (map[string][]string, error)

// RemoveAnonymous removes the volumes without a name that were made for a task, or that its container had. The
// container is gone. store may be nil.
func RemoveAnonymous(ctx context.Context, store *volume.Store, task string, had []string, inUse InUse) error {
	if store == nil {
		return nil
	}
	all, err := store.List()
	if err != nil {
		return err
	}
	for _, v := range all {
		its := v.Task == task || slices.Contains(had, v.Name)
		if !its || !v.Anonymous || v.Kept {
			continue
		}
		// Another container may have it too ('run --volumes-from'): the last one removes it.
		err := store.RemoveUnused(ctx, v.Name, func(ctx context.Context) ([]string, error) {
			used, err := inUse(ctx)
			return used[v.Name], err
		})
		if err != nil && !errors.Is(err, volume.ErrNotFound) && !errors.Is(err, volume.ErrInUse) {
			return err
		}
	}
	return nil
}
