package container

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// This file has the paths of a Docker engine that programs in containers look for.

// dockerVolumes is where Docker keeps its volumes.
const dockerVolumes = "/var/lib/docker/volumes"

// standsForVolumes reports whether a mount asks for Docker's volumes, at dir, on a node that has none. It then gets Shoal's.
// Only a task with the whole of Docker's API does, because that can mount each of them anyway.
func standsForVolumes(t runtime.Task, m spec.Mount, dir string) bool {
	if len(t.Docker) == 0 || filepath.Clean(m.Source) != dir {
		return false
	}
	_, err := os.Lstat(dir)
	return errors.Is(err, fs.ErrNotExist)
}

// bindVolumes mounts the directory of the node's volumes at a place.
func (e *Executor) bindVolumes(p *place) error {
	m := *p.user
	m.Source = e.cfg.Volumes.Dir
	if err := os.MkdirAll(m.Source, 0o700); err != nil {
		return fmt.Errorf("mount at %s: %w", p.as, err)
	}
	return bound(p, m)
}

// showLongID mounts a container's host name from a path with its long ID, which programs read in /proc/self/mountinfo.
func showLongID(places []place, b runtime.Box) error {
	file := filepath.Join(b.Dir, "hostname")
	link := filepath.Join(b.Dir, "containers", spec.LongID(b.ID), "hostname")
	for i := range places {
		if places[i].Source != file {
			continue
		}
		if err := os.MkdirAll(filepath.Dir(link), 0o700); err != nil {
			return err
		}
		_ = os.Remove(link) // that of an earlier run
		if err := os.Link(file, link); err != nil {
			return err
		}
		places[i].Source = link
	}
	return nil
}
