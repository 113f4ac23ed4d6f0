package sim

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fstab"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/app"
	"github.com/shoalnet/shoal/spec"
)

// This file has a machine's file systems: its own disk, and a file server that all machines reach, whatever is cut.

// SharedDir is where each machine has mounted the root of the file server. Every server's address leads to that one.
const SharedDir = "/mnt/nfs"

// files are the file systems of one machine.
type files struct {
	root   string // its "/"
	server string // the file server's "/"
	common string // the directory of the witness, which is the same on all machines
	seed   string // a directory of which each machine has its own copy; may be empty

	mu      sync.Mutex
	volumes map[string]volume.Volume // those of the file server that are mounted, by their paths
}

// Root returns the directory that stands for the machine's "/".
func (m *Machine) Root() string { return m.DataDir() + "-root" }

// Server returns the directory that stands for the file server's "/".
func (m *Machine) Server() string { return cmp.Or(m.server, filepath.Join(m.Dir, "server")) }

func (m *Machine) witnessDir() string {
	return filepath.Join(filepath.Dir(m.Server()), filepath.Dir(app.WitnessSocket))
}

func within(name, dir string) bool { return dir != "" && strings.HasPrefix(name+"/", dir+"/") }

// boot mounts the file server, as the machine's fstab says.
func (f *files) boot() error {
	err := errors.Join(os.MkdirAll(f.server, 0o755), os.MkdirAll(filepath.Join(f.root, "etc"), 0o755),
		os.MkdirAll(filepath.Join(f.root, filepath.Dir(SharedDir)), 0o755),
		os.WriteFile(filepath.Join(f.root, "etc/fstab"), []byte("server:/ "+SharedDir+" nfs4 defaults 0 0\n"), 0o644))
	if linked := os.Symlink(f.server, filepath.Join(f.root, SharedDir)); !errors.Is(linked, os.ErrExist) {
		err = errors.Join(err, linked)
	}
	return err
}

// machine returns the agent's view.
func (f *files) machine() fstab.Machine {
	return fstab.Machine{Root: f.root, Mounted: f.mounts, Lazy: f.lazy}
}

// OnlyAtClient is the directory in a machine's Seed of which the machine has no copy.
const OnlyAtClient = "laptop"

func (f *files) seeds(name string) bool {
	return within(name, f.seed) && !within(name, filepath.Join(f.seed, OnlyAtClient))
}

// lazy returns the file that a bind mount of a path would get.
func (f *files) lazy(name string) string {
	if _, err := os.Lstat(f.path(name)); err != nil && f.seeds(name) {
		return name
	}
	return f.path(name)
}

func (f *files) mounts() ([]*mountinfo.Info, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	all := []*mountinfo.Info{{Mountpoint: "/", FSType: "ext4", Source: "/dev/sda"}, {Mountpoint: SharedDir, FSType: "nfs4", Source: "server:/"}}
	for path, v := range f.volumes {
		if _, err := os.Stat(path); err == nil { // else the volume has been removed
			all = append(all, &mountinfo.Info{Mountpoint: path, FSType: v.Options["type"], Source: v.Options["device"]})
		}
	}
	return all, nil
}

// path returns the name by which this process opens a file of the machine.
func (f *files) path(name string) string {
	if name = filepath.Join("/", name); within(name, f.common) {
		return name
	}
	return filepath.Join(f.root, name)
}

// source returns the path of a bind mount's source. A machine has each directory that a task asks for.
func (f *files) source(name string) (string, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	name = filepath.Clean(name)
	path := f.path(name)
	if _, err := os.Lstat(path); err == nil {
		return path, nil
	}
	original, err := os.Stat(name)
	switch {
	case err != nil || !f.seeds(name):
		return path, os.MkdirAll(path, 0o755)
	case original.IsDir():
		return path, os.CopyFS(path, os.DirFS(name))
	}
	b, err := os.ReadFile(name)
	return path, errors.Join(err, os.MkdirAll(filepath.Dir(path), 0o755), os.WriteFile(path, b, 0o644))
}

// mount mounts a volume's directory of the file server. The store then finds it mounted.
func (f *files) mount(v volume.Volume) error {
	_, dir := spec.VolumeServer(v.Options)
	if dir == "" {
		return fmt.Errorf("volume %s: a simulated node mounts only NFS and CIFS", v.Name)
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if mounted, err := mountinfo.Mounted(v.Path); mounted || err != nil {
		return err
	}
	dir = filepath.Join(f.server, filepath.Join("/", dir))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	f.volumes[v.Path] = v
	return os.NewSyscallError("mount", unix.Mount(dir, v.Path, "", unix.MS_BIND, ""))
}

func (f *files) powerOff() {
	f.mu.Lock()
	defer f.mu.Unlock()
	for path := range f.volumes {
		_ = unix.Unmount(path, unix.MNT_DETACH) // the store may have done so
	}
	clear(f.volumes)
}
