package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/kernel/unixsock"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
	"github.com/shoalnet/shoal/spec"
)

var errNotRunning = errors.New("its program is not running")

// running returns errNotRunning if a task has no program that runs.
func (r *Runtime) running(ctx context.Context, id string) error {
	st, err := r.Status(ctx, id)
	if err == nil && st.State != runtime.Running {
		err = errNotRunning
	}
	return err
}

// Pause implements runtime.Pauser.
func (r *Runtime) Pause(ctx context.Context, id string, freeze bool) error {
	if err := r.running(ctx, id); err != nil {
		return err
	}
	return cgroup.Freeze(r.cgroup(id), freeze)
}

// Paused implements runtime.Pauser.
func (r *Runtime) Paused(id string) bool { return cgroup.Frozen(r.cgroup(id)) }

// thaw has a task's processes go on that are frozen, for a signal to reach them.
func (r *Runtime) thaw(id string) {
	if !r.Paused(id) {
		return
	}
	if err := cgroup.Freeze(r.cgroup(id), false); err != nil {
		r.log.Warn("can't resume a paused task", "task", id, "error", err)
	}
}

// Limit implements runtime.Limiter.
func (r *Runtime) Limit(ctx context.Context, id string, res spec.Resources) error {
	if err := r.running(ctx, id); err != nil {
		return err
	}
	r.warnLimits(id, res)
	_, x, err := r.box(id)
	if err != nil {
		return err
	}
	if l, ok := x.(runtime.Limiter); ok {
		return l.Limit(ctx, id, res)
	}
	return cgroup.Update(r.cgroup(id), res)
}

// rooted is what knows the files of a container.
func (r *Runtime) rooted(ctx context.Context, id string) (runtime.Rooted, error) {
	if _, err := r.Status(ctx, id); err != nil {
		return nil, err
	}
	_, x, err := r.box(id)
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, err
	}
	if f, ok := x.(runtime.Rooted); ok {
		return f, nil
	}
	return nil, errors.New("it has no image: its files are those of the node")
}

// Changes implements runtime.Committer.
func (r *Runtime) Changes(ctx context.Context, id string) ([]runtime.Change, error) {
	x, err := r.rooted(ctx, id)
	if err != nil {
		return nil, err
	}
	return x.Changes(ctx, id)
}

// Export implements runtime.Committer.
func (r *Runtime) Export(ctx context.Context, id string, to io.Writer) error {
	x, err := r.rooted(ctx, id)
	if err != nil {
		return err
	}
	return x.Root(ctx, id, func(dir string) error {
		root, err := os.Open(dir)
		if err != nil {
			return err
		}
		defer root.Close()
		return r.copyBelow(ctx, root, runtime.CopySpec{Path: "/", Whole: true, Found: func(runtime.CopySource) error { return nil }, Out: to})
	})
}

// Commit implements runtime.Committer.
func (r *Runtime) Commit(ctx context.Context, id string, s runtime.CommitSpec) (string, error) {
	x, err := r.rooted(ctx, id)
	if err != nil {
		return "", err
	}
	return x.Commit(ctx, id, s)
}

// listenIn listens on a unix socket in a directory, whose path may be longer than that of a
// socket (unix(7)). Its mode is 0660 from the first moment.
func listenIn(dir, name string) (*net.UnixListener, error) {
	d, err := os.Open(dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return unixsock.Listen("unix", fmt.Sprintf("/proc/self/fd/%d/%s", d.Fd(), name), 0o660)
}

// DockerSocket implements runtime.DockerServer.
func (r *Runtime) DockerSocket(ctx context.Context, id string) (net.Listener, string, error) {
	if _, err := r.Status(ctx, id); err != nil {
		return nil, "", err
	}
	if b, _, err := r.box(id); err != nil || len(b.Docker) == 0 && b.Spec.API == "" {
		return nil, "", err
	}
	_, files, err := r.call(id, request{Op: "docker"}, callTimeout)
	if err != nil {
		return nil, "", err
	}
	if len(files) != 1 {
		return nil, "", fmt.Errorf("the shim sent %d sockets, want 1", len(files))
	}
	defer files[0].Close()
	ln, err := net.FileListener(files[0])
	if u, ok := ln.(*net.UnixListener); ok {
		u.SetUnlinkOnClose(false)
	}
	return ln, filepath.Join(r.taskDir(id), runtime.DockerSocket), err
}

var (
	_ runtime.DockerServer = (*Runtime)(nil)
	_ runtime.Pauser       = (*Runtime)(nil)
	_ runtime.Limiter      = (*Runtime)(nil)
	_ runtime.Committer    = (*Runtime)(nil)
)
