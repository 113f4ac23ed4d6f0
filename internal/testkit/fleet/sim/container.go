package sim

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/taskvolumes"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/app"
	"github.com/shoalnet/shoal/spec"
)

// This file gives a task its image and its files.

func (p *programs) Prepare(ctx context.Context, t runtime.Task, progress func(string)) (spec.TaskSpec, error) {
	s := t.Spec.Clone()
	if s.Image == "" {
		return s, nil
	}
	h, err := p.images.find(s.Image)
	if err != nil && s.Pull != spec.PullNever || s.Pull == spec.PullAlways {
		if err = p.images.Pull(ctx, s.Image, s.RegistryAuth, "task", progress); err == nil {
			h, err = p.images.find(s.Image)
		}
	}
	if err != nil {
		return s, cause.Errorf(cause.NoImage, "node %s: %w", p.images.node, err)
	}
	var image struct {
		Config struct {
			Entrypoint, Cmd, Env []string
			Volumes              map[string]struct{}
		}
	}
	if err := json.Unmarshal(h.Config, &image); err != nil {
		return s, err
	}
	if len(s.Entrypoint) == 0 {
		if s.Entrypoint = image.Config.Entrypoint; len(s.Command) == 0 {
			s.Command = image.Config.Cmd
		}
	}
	s.Env = append(image.Config.Env, s.Env...)
	s.Mounts = taskvolumes.Mounts(t, slices.Collect(maps.Keys(image.Config.Volumes)), p.volumes)
	if s.Health != nil && (s.Health.Disabled || s.Health.Command == "" && len(s.Health.Exec) == 0) {
		s.Health = nil
	}
	return s, nil
}

// mount creates a task's files and volumes, and returns the function that finds a file of the task on the machine.
// A tmpfs is a directory of the task's own. A host task has the machine's files, except for its secrets, its configs
// and its app.HealthFile.
func (p *programs) mount(ctx context.Context, t runtime.Task) (func(string) string, error) {
	image, err := p.images.find(t.Spec.Image)
	if err != nil && t.Spec.Image != "" {
		return nil, err
	}
	root := filepath.Join(p.dir, t.ID)
	sources := map[string]string{app.HealthFile: filepath.Join(root, app.HealthFile)}
	err = os.MkdirAll(root, 0o755)
	for i, blob := range runtime.BlobMounts(t.Spec, "") {
		file := filepath.Join(root, blob.Path)
		sources[blob.Path] = file
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, t.Files[i], 0o600))
	}
	if err != nil {
		return nil, err
	}
	var names []string
	for _, m := range t.Spec.Mounts {
		source := filepath.Join(root, m.Path())
		switch {
		case m.OfDockerSocket(): // no program uses it
		case m.Type == spec.MountBind:
			source, err = p.files.source(m.Source)
		case m.Type == spec.MountVolume:
			want := taskvolumes.Wanted(t, m)
			var release func()
			if source, release, err = p.useVolume(ctx, want); err == nil {
				defer release()
			}
			source, names = filepath.Join(source, m.Subpath), append(names, want.Name)
		default:
			err = os.MkdirAll(source, 0o755)
		}
		if err != nil {
			return nil, err
		}
		sources[m.Path()] = source
	}
	p.change(t.ID, func(t *task) { t.digest, t.volumes = image.Digest, names })
	return func(name string) string {
		name = filepath.Join("/", name)
		for at := name; at != "/"; at = filepath.Dir(at) {
			if source := sources[at]; source != "" {
				return filepath.Join(source, strings.TrimPrefix(name, at))
			}
		}
		if t.Spec.Image == "" {
			return p.files.path(name)
		}
		return filepath.Join(root, name)
	}, nil
}

// useVolume returns the directory with a volume's files. The volume can't be removed until release is called.
func (p *programs) useVolume(ctx context.Context, want volume.Volume) (dir string, release func(), err error) {
	v, err := p.volumes.Get(want.Name)
	if want.Elsewhere() {
		v, _, err = p.volumes.CreateWith(want)
	} else if errors.Is(err, volume.ErrNotFound) {
		err = nil
	}
	switch {
	case err != nil:
	case v.Binds(): // the store would look for the directory outside of this machine
		dir, err = p.files.source(v.Path)
		return dir, func() {}, err
	case v.Elsewhere():
		err = p.files.mount(v)
	}
	if err != nil {
		return "", nil, err
	}
	v, release, err = p.volumes.Use(ctx, want, nil)
	return v.Path, release, err
}

// removeContainer lets go of a task's image and volumes.
func (p *programs) removeContainer(ctx context.Context, id string) error {
	var had []string
	p.change(id, func(t *task) { had, t.digest, t.volumes = t.volumes, "", nil })
	return taskvolumes.RemoveAnonymous(ctx, p.volumes, id, had, p.images.VolumesInUse)
}
