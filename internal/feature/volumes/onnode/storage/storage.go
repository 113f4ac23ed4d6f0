// Package storage tells the managers what a replica's mounts are on this node, and keeps the volumes without names
// that its successors inherit.
package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/moby/sys/mountinfo"

	"github.com/shoalnet/shoal/internal/kernel/fstab"
	"github.com/shoalnet/shoal/internal/runtime/taskvolumes"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// patience bounds a look at a path, which hangs on a file server that is down.
const patience = time.Second

// kernelTypes are the file systems that show the kernel's state.
var kernelTypes = strings.Fields("proc sysfs devtmpfs devpts cgroup cgroup2 debugfs tracefs securityfs bpf configfs mqueue nsfs")

// Node is a node's volumes and file systems.
type Node struct {
	Volumes *volume.Store // may be nil
	Files   fstab.Machine
}

// Examine returns what a replica has at its mounts. The task has its image's volumes. If it keeps these, they outlast it
// from now on, also if they were made before the managers asked for that.
func (n Node) Examine(ctx context.Context, t spec.Task) (found []spec.Storage, err error) {
	for _, m := range t.Spec.Mounts {
		switch kept := taskvolumes.Kept(t.KeepsVolumes, t.Inherited, m); {
		case kept && m.Unnamed():
			err = errors.Join(err, n.keep(t, m))
			found = append(found, spec.Storage{Path: m.Target, Volume: m.VolumeName(t.ID)})
		case kept:
			found = append(found, spec.Storage{Path: m.Path(), Volume: m.Source})
		case !m.Unnamed() && !m.ReadOnly && m.StorageKind() == "":
			if kind := n.kindOf(ctx, m); kind != "" {
				found = append(found, spec.Storage{Path: m.Path(), Kind: kind})
			}
		}
	}
	return found, err
}

// keep makes a task's volume an ordinary one, if it exists.
func (n Node) keep(t spec.Task, m spec.Mount) error {
	if n.Volumes == nil {
		return nil
	}
	err := n.Volumes.Bequeath(m.VolumeName(t.ID), taskvolumes.KeptLabels(t.Spec, m))
	if err != nil && !errors.Is(err, volume.ErrNotFound) {
		return fmt.Errorf("keep the volume at %s for the replica's successors: %w", m.Target, err)
	}
	return nil
}

// kindOf returns the kind of a mount. It returns "" for a plain volume, and if the file system doesn't answer.
func (n Node) kindOf(ctx context.Context, m spec.Mount) string {
	if m.Type == spec.MountVolume && n.Volumes != nil {
		if v, err := n.Volumes.Get(m.Source); err == nil {
			m.Driver, m.DriverOpts = v.Plugin, v.Options
		}
	}
	switch kind := m.StorageKind(); {
	case kind != "":
		return kind
	case m.Type == spec.MountBind || spec.VolumeBind(m.DriverOpts):
		return n.kindAt(ctx, m.DataSource())
	case len(m.DriverOpts) > 0:
		return spec.StorageLocal // a disk
	}
	return ""
}

// kindAt returns the kind of a path of the node.
func (n Node) kindAt(ctx context.Context, path string) string {
	mounts, _ := n.Files.Mounts() // without them, the path counts as local
	if spec.SharedFileSystem(typeAt(path, mounts)) {
		return spec.StorageShared
	}
	return patiently(ctx, func() string {
		target, err := filepath.EvalSymlinks(n.Files.Path(path))
		if err != nil {
			return spec.StorageLocal
		}
		fi, err := os.Stat(target)
		mounts, _ := n.Files.Mounts() // the look may have made autofs mount it
		kind := typeAt(strings.TrimPrefix(target, n.Files.Root), mounts)
		if spec.SharedFileSystem(kind) {
			return spec.StorageShared
		}
		special := err == nil && !fi.IsDir() && !fi.Mode().IsRegular()
		if special || slices.Contains(kernelTypes, kind) {
			return spec.StorageNone
		}
		return spec.StorageLocal
	})
}

// Filled reports whether a directory of the node has files, or is a file itself. known is false if it can't be read.
func (n Node) Filled(ctx context.Context, path string) (filled, known bool) {
	type answer struct{ filled, known bool }
	a := patiently(ctx, func() answer {
		fi, err := os.Stat(n.Files.Path(path))
		if err != nil || !fi.IsDir() {
			return answer{err == nil, err == nil || errors.Is(err, os.ErrNotExist)}
		}
		dir, err := os.Open(n.Files.Path(path))
		if err != nil {
			return answer{}
		}
		defer dir.Close()
		_, err = dir.Readdirnames(1)
		return answer{err == nil, err == nil || errors.Is(err, io.EOF)}
	})
	return a.filled, a.known
}

// patiently returns what look returns, or the zero value if that takes too long.
func patiently[T any](ctx context.Context, look func() T) (none T) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	done := make(chan T, 1)
	go func() { done <- look() }() // ends when the file system answers
	select {
	case result := <-done:
		return result
	case <-ctx.Done():
		return none
	}
}

// typeAt returns the type of the file system that has a path without symbolic links.
func typeAt(path string, mounts []*mountinfo.Info) string {
	kind, depth := "", 0
	for _, m := range mounts {
		point := strings.TrimSuffix(m.Mountpoint, "/") + "/"
		if len(point) >= depth && strings.HasPrefix(filepath.Clean(path)+"/", point) {
			kind, depth = m.FSType, len(point)
		}
	}
	return kind
}
