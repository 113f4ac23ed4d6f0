package container

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/moby/sys/mountinfo"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// missingSourceError says that a node lacks the source of a mount. It names the node, and isn't about the image.
type missingSourceError struct{ source, node string }

func (e missingSourceError) Error() string {
	return fmt.Sprintf("%s does not exist on node %s: create it there, or run the task on a node that has it",
		e.source, e.node)
}

// bind mounts a directory or file of the node at a place. The agent's own are nobody's: who
// reaches its socket or keys rules the cluster.
func (e *Executor) bind(p *place, m spec.Mount) error {
	src := filepath.Clean(m.Source)
	if _, err := os.Lstat(src); errors.Is(err, os.ErrNotExist) {
		if !m.CreateSrc && m.OfDockerLogs() {
			return fmt.Errorf("bind mount source %s does not exist on node %s: %s", src, e.cfg.Node, spec.NoDockerLogs)
		}
		if !m.CreateSrc {
			return missingSourceError{"bind mount source " + src, e.cfg.Node}
		}
		if err := os.MkdirAll(src, 0o755); err != nil {
			return fmt.Errorf("bind mount source: %w", err)
		}
	}
	real, err := filepath.EvalSymlinks(src)
	if err != nil {
		return fmt.Errorf("bind mount source: %w", err)
	}
	fi, err := os.Stat(real)
	docker := err == nil && fi.Mode()&os.ModeSocket != 0 && filepath.Base(real) == runtime.DockerSocket // see runtime.DockerServer
	for _, h := range e.hidden() {
		if !docker && (real == h || isBelow(real, h)) {
			return fmt.Errorf("bind mount source %s is the agent's own, and hidden from tasks", src)
		}
	}
	m.Source = real
	return bound(p, m)
}

// hidden are the directories of the node that containers may not see, without symbolic links.
func (e *Executor) hidden() []string {
	var out []string
	for _, h := range e.cfg.Hidden {
		if real, err := filepath.EvalSymlinks(h); err == nil {
			h = real
		}
		out = append(out, filepath.Clean(h))
	}
	slices.Sort(out)
	return out
}

// bound mounts the source of m at a place.
func bound(p *place, m spec.Mount) error {
	fi, err := os.Stat(m.Source)
	if err != nil {
		return fmt.Errorf("mount at %s: %w", p.as, err)
	}
	p.file = !fi.IsDir()
	prop := m.Propagation
	if prop == "" {
		prop = "rprivate"
	}
	opts := []string{"rbind", prop}
	if m.Recursive == spec.RecursiveDisabled {
		opts[0] = "bind"
	}
	switch {
	case !m.ReadOnly:
		opts = append(opts, "rw")
	case m.Recursive == spec.RecursiveWritable || !canSetAttr():
		opts = append(opts, "ro")
	default:
		opts = append(opts, "ro", "rro") // OCI runtime-spec, config.md: recursively
	}
	p.Mount = specs.Mount{Destination: p.Destination, Type: "bind", Source: m.Source, Options: opts}
	return nil
}

// canSetAttr tells whether the kernel can make a mount read-only with all that is on it
// (mount_setattr(2), Linux 5.12).
var canSetAttr = sync.OnceValue(func() bool {
	return !errors.Is(unix.MountSetattr(-1, "", unix.AT_EMPTY_PATH, &unix.MountAttr{Attr_set: unix.MOUNT_ATTR_RDONLY}), unix.ENOSYS)
})

// nodePaths returns the files and directories of the node that a task mounts.
func (e *Executor) nodePaths(t runtime.Task) (paths []string) {
	for _, m := range t.Spec.Mounts {
		switch {
		case m.Type == spec.MountBind:
			paths = append(paths, m.Source)
		case m.Type == spec.MountVolume && e.cfg.Volumes != nil:
			options := m.DriverOpts
			if v, err := e.cfg.Volumes.Get(m.Source); err == nil {
				options = v.Options
			}
			if spec.VolumeBind(options) {
				paths = append(paths, options["device"])
			} else {
				paths = append(paths, filepath.Join(e.cfg.Volumes.Dir, m.VolumeName(t.ID)))
			}
		}
	}
	return paths
}

// hide returns what covers the agent's directories where a bind mount would show them. It also covers the mount points
// of missing file systems, unless the container can't write there or would get their mounts later.
func (e *Executor) hide(p place) (out []place) {
	if p.Type != "bind" || p.user == nil {
		return nil
	}
	dirs := e.hidden()
	if slices.Contains(p.Options, "rw") && (slices.Contains(p.Options, "rprivate") || slices.Contains(p.Options, "private")) {
		dirs = append(dirs, e.cfg.Mounts.Unmounted()...)
	}
	for _, h := range dirs {
		if fi, err := os.Stat(h); err != nil || !fi.IsDir() || !isBelow(h, p.Source) {
			continue
		}
		to := filepath.Join(p.Destination, strings.TrimPrefix(h, p.Source))
		// What is below one that is covered would be named there.
		if !slices.ContainsFunc(out, func(o place) bool { return isBelow(to, o.Destination) || to == o.Destination }) {
			out = append(out, place{as: to, Mount: specs.Mount{Destination: to, Type: "tmpfs", Source: "tmpfs", Options: []string{"ro", "nosuid", "nodev", "noexec", "size=0", "mode=755"}}})
		}
	}
	return out
}

// cover adds to places that are arranged what hide returns for each, where nothing else is
// mounted over it.
func cover(ps []place, hide func(place) []place) []place {
	var out []place
	for i, p := range ps {
		for _, h := range hide(p) {
			if !slices.ContainsFunc(ps[i+1:], func(o place) bool { return o.below(p) && (h.below(o) || h.Destination == o.Destination) }) {
				out = append(out, h)
			}
		}
	}
	out = append(out, ps...) // at the same depth a cover comes first
	slices.SortStableFunc(out, func(a, b place) int { return depth(a.Destination) - depth(b.Destination) })
	return out
}

// outer is the innermost place that ps[i] is in; nil: the image.
func outer(ps []place, i int) *place {
	for j := i - 1; j >= 0; j-- {
		if ps[i].below(ps[j]) {
			return &ps[j]
		}
	}
	return nil
}

// mountPoints makes the files and directories on which something is mounted inside a volume
// that the container gets read-only: runc can't make them there. It returns the places without
// the files of Shoal for which a directory of the node has no room.
func mountPoints(ps []place) (out []place, err error) {
	for i, p := range ps {
		o := outer(ps, i)
		if o == nil || o.Type != "bind" || o.file || !slices.Contains(o.Options, "ro") {
			out = append(out, p)
			continue
		}
		root, err := os.OpenRoot(o.Source)
		if err != nil {
			return nil, err
		}
		rel := strings.TrimPrefix(p.Destination, o.Destination+"/")
		err = mountPoint(root, rel, p.file, o.user != nil && o.user.Type == spec.MountVolume)
		root.Close()
		if err != nil && p.optional {
			continue
		}
		if err != nil {
			return nil, fmt.Errorf("mount target %s is in %s, which is read-only: create %s there first: %w", p.as, o.as, rel, err)
		}
		out = append(out, p)
	}
	return out, nil
}

func mountPoint(root *os.Root, name string, file, make bool) error {
	_, err := root.Stat(name)
	if !errors.Is(err, os.ErrNotExist) || !make {
		if errors.Is(err, os.ErrNotExist) {
			return err
		}
		return nil // it is there, or a link that leads elsewhere in the container
	}
	dir := name
	if file {
		dir = filepath.Dir(name)
	}
	if err := root.MkdirAll(dir, 0o755); err != nil || !file {
		return err
	}
	f, err := root.OpenFile(name, os.O_CREATE|os.O_RDONLY, 0o644)
	if err != nil {
		return err
	}
	return f.Close()
}

// checkReadOnly returns an error if a container that is made, and whose program has not
// started, could write below a mount that is read-only.
func checkReadOnly(pid int, ps []place) error {
	if !slices.ContainsFunc(ps, recursive) {
		return nil
	}
	f, err := os.Open(fmt.Sprintf("/proc/%d/mountinfo", pid))
	if err != nil {
		return fmt.Errorf("list the mounts of the container: %w", err)
	}
	defer f.Close()
	all, err := mountinfo.GetMountsFromReader(f, nil)
	if err != nil {
		return err
	}
	if in, at := writableBelow(all, ps); in != nil {
		why := "runc 1.1 or newer is needed"
		if !canSetAttr() {
			why = "Linux 5.12 or newer is needed"
		}
		return fmt.Errorf("mount at %s is read-only, but %s below it would be writable: %s for that; or allow it with bind-recursive=writable", in.as, at, why)
	}
	return nil
}

// writableBelow finds a mount that is writable below a place that must not be. What a place
// covers counts as little as what is mounted below that: the control groups of a container with
// a /sys of its user's.
func writableBelow(all []*mountinfo.Info, ps []place) (in *place, at string) {
	top := map[int]*place{} // by the ID of a mount, the place that it belongs to
	for i := range ps {
		last := -1
		for _, m := range all {
			if m.Mountpoint == ps[i].Destination {
				last = m.ID
			}
		}
		top[last] = &ps[i]
	}
	for _, m := range all {
		in := top[m.ID]
		if in == nil {
			in = top[m.Parent]
			top[m.ID] = in
		}
		if in == nil || m.Mountpoint == in.Destination || !recursive(*in) {
			continue
		}
		if !slices.Contains(strings.Split(m.Options, ","), "ro") && !slices.Contains(strings.Split(m.VFSOptions, ","), "ro") {
			return in, m.Mountpoint
		}
	}
	return nil, ""
}

// recursive tells whether a place must be read-only with all that is mounted below it.
func recursive(p place) bool {
	return p.user != nil && p.Type == "bind" && slices.Contains(p.Options, "ro") && p.user.Recursive != spec.RecursiveWritable
}

// subpath mounts a part of a volume at a place of its own, until done is called: a program that
// has the volume could put a link in its way meanwhile.
func (e *Executor) subpath(v volume.Volume, sub string) (path string, done func(), err error) {
	fail := func(err error) (string, func(), error) {
		return "", nil, fmt.Errorf("volume-subpath %s of volume %s: %w", sub, v.Name, err)
	}
	root, err := unix.Open(v.Path, unix.O_PATH|unix.O_DIRECTORY|unix.O_CLOEXEC, 0)
	if err != nil {
		return fail(err)
	}
	defer unix.Close(root)
	fd, err := unix.Openat2(root, sub, &unix.OpenHow{Flags: unix.O_PATH | unix.O_CLOEXEC, Resolve: unix.RESOLVE_IN_ROOT | unix.RESOLVE_NO_MAGICLINKS})
	if errors.Is(err, unix.ENOENT) {
		return "", nil, missingSourceError{fmt.Sprintf("volume-subpath %s of volume %s", sub, v.Name), e.cfg.Node}
	}
	if err != nil {
		return fail(err)
	}
	defer unix.Close(fd)
	var st unix.Stat_t
	if err := unix.Fstat(fd, &st); err != nil {
		return fail(err)
	}
	tree, err := unix.OpenTree(fd, "", unix.AT_EMPTY_PATH|unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_RECURSIVE)
	if err != nil {
		return fail(err)
	}
	defer unix.Close(tree)
	if st.Mode&unix.S_IFMT == unix.S_IFDIR {
		path, err = os.MkdirTemp(e.tempMounts(), "subpath-")
	} else {
		var f *os.File
		if f, err = os.CreateTemp(e.tempMounts(), "subpath-"); err == nil {
			path = f.Name()
			err = f.Close()
		}
	}
	if err != nil {
		return fail(err)
	}
	if err := unix.MoveMount(tree, "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return fail(errors.Join(err, os.Remove(path)))
	}
	return path, func() {
		if err := errors.Join(unix.Unmount(path, unix.MNT_DETACH), os.Remove(path)); err != nil {
			e.log.Warn("can't unmount a directory that was used to create a container", "volume", v.Name, "error", err)
		}
	}, nil
}
