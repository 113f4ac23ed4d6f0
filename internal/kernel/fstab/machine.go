package fstab

import (
	"cmp"
	"path/filepath"

	"github.com/moby/sys/mountinfo"
)

// Machine is where an agent finds its node's files and file systems. The zero value is the machine of this process.
// Simulated nodes share one process, so each has its own value.
type Machine struct {
	Root    string                            // the directory that stands for "/"
	Mounted func() ([]*mountinfo.Info, error) // stands for the kernel's list
	// Lazy returns the file that the node will have at a path when a task mounts it, or "". It may be nil.
	Lazy func(name string) string
}

// Path returns the name by which this process opens a file of the node.
func (m Machine) Path(name string) string { return filepath.Join(m.Root, name) }

// Source is Path for the source of a bind mount.
func (m Machine) Source(name string) string {
	if m.Lazy == nil {
		return m.Path(name)
	}
	return cmp.Or(m.Lazy(name), m.Path(name))
}

// Mounts returns the node's mounts, oldest first. Their mount points are the node's paths.
func (m Machine) Mounts() ([]*mountinfo.Info, error) {
	if m.Mounted != nil {
		return m.Mounted()
	}
	return mountinfo.GetMounts(nil)
}
