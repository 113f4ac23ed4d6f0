package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	goruntime "runtime"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/containers"
	"github.com/containerd/containerd/v2/pkg/oci"
	"github.com/opencontainers/runtime-spec/specs-go"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// sharedNamespaces returns the options that put a container into the PID and IPC namespaces of other containers. Use them
// after the mounts. m gets the mount that is needed until the container is made.
func (e *Executor) sharedNamespaces(ctx context.Context, t spec.TaskSpec, m *mounted) (opts []oci.SpecOpts, _ error) {
	for _, ns := range t.SharedNamespaces() {
		pid, err := e.runningPID(ctx, *ns.Of)
		if err != nil {
			return nil, fmt.Errorf("--%s container:%s: %w", ns.Kind, *ns.Of, err)
		}
		path := fmt.Sprintf("/proc/%d/ns/%s", pid, ns.Kind)
		opts = append(opts, oci.WithLinuxNamespace(specs.LinuxNamespace{Type: specs.LinuxNamespaceType(ns.Kind), Path: path}))
		if ns.Kind != spec.IPCNamespace {
			continue
		}
		shm, err := e.borrowShm(pid, m)
		if err != nil {
			return nil, fmt.Errorf("--ipc container:%s: mount its /dev/shm: %w", *ns.Of, err)
		}
		opts = append(opts, withShm(shm))
	}
	return opts, nil
}

// runningPID returns the first process of a container that runs or is paused.
func (e *Executor) runningPID(ctx context.Context, id string) (uint32, error) {
	var st client.Status
	t, err := e.task(ctx, id)
	if err == nil {
		st, err = t.Status(ctx)
	}
	switch {
	case err != nil && !errors.Is(err, runtime.ErrNotFound):
		return 0, e.unavailable(err)
	case st.Status != client.Running && st.Status != client.Paused:
		return 0, errors.New("that container doesn't run: start it first")
	}
	return t.Pid(), nil
}

// borrowShm mounts the /dev/shm of a process on the node until m is released, and returns the path.
func (e *Executor) borrowShm(pid uint32, m *mounted) (string, error) {
	tree, err := cloneShm(pid)
	if err != nil {
		return "", err
	}
	defer unix.Close(tree)
	path, err := os.MkdirTemp(e.tempMounts(), "shm-")
	if err != nil {
		return "", err
	}
	if err := unix.MoveMount(tree, "", unix.AT_FDCWD, path, unix.MOVE_MOUNT_F_EMPTY_PATH); err != nil {
		return "", errors.Join(err, os.Remove(path))
	}
	m.undo = append(m.undo, func() {
		if err := errors.Join(unix.Unmount(path, unix.MNT_DETACH), os.Remove(path)); err != nil {
			e.log.Warn("can't unmount a directory that was used to create a container", "directory", path, "error", err)
		}
	})
	return path, nil
}

// cloneShm returns a detached copy of the mount /dev/shm of a process. Linux copies only mounts of the caller's own mount
// namespace, so a thread enters that of the process, and ends there.
func cloneShm(pid uint32) (tree int, err error) {
	ns, err := unix.Open(fmt.Sprintf("/proc/%d/ns/mnt", pid), unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(ns)
	done := make(chan struct{})
	var enter func()
	enter = func() {
		goruntime.LockOSThread()
		if unix.Gettid() == unix.Getpid() { // the main thread never ends, and /proc/self shows its mounts
			go enter()
			<-done
			goruntime.UnlockOSThread()
			return
		}
		defer close(done)
		err = unix.Unshare(unix.CLONE_FS)
		if err == nil {
			err = unix.Setns(ns, unix.CLONE_NEWNS)
		}
		if err == nil {
			tree, err = unix.OpenTree(unix.AT_FDCWD, "/dev/shm", unix.OPEN_TREE_CLONE|unix.OPEN_TREE_CLOEXEC|unix.AT_SYMLINK_NOFOLLOW)
		}
	}
	go enter()
	<-done
	return tree, err
}

// withShm replaces a container's own /dev/shm with a directory of the node. A mount of the user's there stays.
func withShm(dir string) oci.SpecOpts {
	return func(_ context.Context, _ oci.Client, _ *containers.Container, s *oci.Spec) error {
		for i, m := range s.Mounts {
			if m.Destination == "/dev/shm" && m.Type == "tmpfs" && m.Source == "shm" {
				s.Mounts[i] = specs.Mount{Destination: m.Destination, Type: "bind", Source: dir, Options: []string{"rbind", "nosuid", "noexec", "nodev"}}
			}
		}
		return nil
	}
}
