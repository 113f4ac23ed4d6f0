package fstab

import (
	"path/filepath"

	"github.com/moby/sys/mountinfo"
)

// Machine is where an agent finds its node's files and file systems. The zero value is the machine of this process.
// Simulated nodes share one process, so each has its own value.
type Machine struct {
	Root    string                            // the directory that stands for "/"
	Mounted func() ([]*mountinfo.Info, error) // stands for the kernel's list
}

// Path returns the name by which this process opens a file of the node.
func (m Machine) Path(name string) string { return filepath.Join(m.Root, name) }

// Mounts returns the node's mounts, oldest first. Their mount points are the node's paths.
func (m Machine) Mounts() ([]*mountinfo.Info, error) {
	if m.Mounted != nil {
		return m.Mounted()
	}
	return mountinfo.GetMounts(nil)
}
