package sim

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/runtime"
	"github.com/shoalnet/shoal/runtime/volume"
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
		Config struct{ Entrypoint, Cmd, Env []string }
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
	if s.Health != nil && (s.Health.Disabled || s.Health.Command == "" && len(s.Health.Exec) == 0) {
		s.Health = nil
	}
	return s, nil
}

// mount creates a task's files and named volumes, and returns the function that finds a file of the task on the
// machine. Other volumes and tmpfs are directories of the task's own.
func (p *programs) mount(ctx context.Context, t runtime.Task) (func(string) string, error) {
	image, err := p.images.find(t.Spec.Image)
	if err != nil && t.Spec.Image != "" {
		return nil, err
	}
	root := filepath.Join(p.dir, t.ID)
	err = os.MkdirAll(root, 0o755)
	for i, blob := range runtime.BlobMounts(t.Spec, "") {
		file := filepath.Join(root, blob.Path)
		err = errors.Join(err, os.MkdirAll(filepath.Dir(file), 0o755), os.WriteFile(file, t.Files[i], 0o600))
	}
	sources := map[string]string{"/": root}
	var names []string
	for _, m := range t.Spec.Mounts {
		switch target := filepath.Clean(m.Target); {
		case m.Type == spec.MountBind:
			sources[target] = m.Source
		case m.Type != spec.MountVolume || m.Source == "":
			err = errors.Join(err, os.MkdirAll(filepath.Join(root, target), 0o755))
		case len(m.DriverOpts) > 0 || spec.VolumePlugin(m.Driver) != "":
			return nil, fmt.Errorf("volume %s: a simulated node mounts no other file systems", m.Source)
		default:
			v, release, err := p.volumes.Use(ctx, volume.Volume{Name: m.VolumeName(t.ID), Labels: m.Labels}, nil)
			if err != nil {
				return nil, err
			}
			defer release()
			sources[target], names = filepath.Join(v.Path, m.Subpath), append(names, v.Name)
		}
	}
	p.change(t.ID, func(t *task) { t.digest, t.volumes = image.Digest, names })
	return func(name string) string {
		name = filepath.Join("/", name)
		at := name
		for sources[at] == "" {
			at = filepath.Dir(at)
		}
		return filepath.Join(sources[at], strings.TrimPrefix(name, at))
	}, err
}
