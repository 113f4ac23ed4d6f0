// Package taskvolumes decides which volumes a container gets, and which of them go with it. The runtime of containers
// and the simulated one of the tests both follow it.
package taskvolumes

import (
	"context"
	"errors"
	"slices"

	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// AddFromImage gives a task a volume without a name at each VOLUME of its image, unless it mounts something there.
func AddFromImage(s *spec.TaskSpec, volumes []string) {
	blobs := runtime.BlobMounts(*s, "")
	for _, v := range slices.Sorted(slices.Values(volumes)) {
		mount := spec.Mount{Type: spec.MountVolume, Target: v}
		if !slices.ContainsFunc(s.Mounts, func(m spec.Mount) bool { return m.At(v) }) &&
			!slices.ContainsFunc(blobs, func(b runtime.BlobMount) bool { return mount.At(b.Path) }) {
			s.Mounts = append(s.Mounts, mount)
		}
	}
}

// Wanted returns the volume that a task's mount uses, or creates.
func Wanted(t runtime.Task, m spec.Mount) volume.Volume {
	want := volume.Volume{Name: m.VolumeName(t.ID), Labels: m.Labels, Options: m.DriverOpts, Plugin: spec.VolumePlugin(m.Driver)}
	if m.Source == "" {
		want.Task = t.ID
	}
	return want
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
