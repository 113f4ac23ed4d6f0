package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/continuity/fs"
	"github.com/containerd/errdefs"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Files implements runtime.Executor. Volumes and directories of the node are where the
// program had them; what was in memory is gone.
func (e *Executor) Files(ctx context.Context, b runtime.Box, do func(ctx context.Context, root string) error) error {
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return err
	}
	ctr, err := e.kept(ctx, c, b.ID)
	if err != nil {
		return err
	}
	if ctr == nil {
		return fmt.Errorf("%w: files of task %s", runtime.ErrNotFound, b.ID)
	}
	ctx, done, err := e.look(ctx, b.ID)
	if err != nil {
		return err
	}
	defer done()
	switch t, err := ctr.Task(ctx, nil); {
	case errdefs.IsNotFound(err):
	case err != nil:
		return e.unavailable(err)
	default:
		// What has ended may not have been cleared away yet.
		if st, err := t.Status(ctx); err == nil && st.Status != client.Stopped {
			return errStarted
		} else if err != nil && !errdefs.IsNotFound(err) {
			return e.unavailable(err)
		}
	}
	ms, err := c.SnapshotService(e.cfg.Snapshotter).Mounts(ctx, e.snapshotKey(b.ID))
	if err != nil {
		return e.unavailable(err)
	}
	var did error
	err = mount.WithTempMount(ctx, ms, func(root string) error {
		over, release, err := e.mountsAgain(ctx, b, root)
		if err != nil {
			did = err
			return nil
		}
		defer release()
		done, err := mountBelow(root, over)
		if did = err; did == nil {
			_ = makePlace(root, b.Spec.Dir, true) // as the start does, which reports a failure
			for _, name := range []string{"resolv.conf", "hosts", "hostname"} {
				_ = makePlace(root, "/etc/"+name, false) // the same
			}
			did = do(ctx, root)
		}
		return mount.UnmountMounts(done, root, 0)
	})
	if err != nil {
		err = fmt.Errorf("can't mount the files of the task: %w", err)
	}
	if cause := context.Cause(ctx); did != nil && errors.Is(cause, errStarted) {
		did = cause
	}
	return errors.Join(did, err)
}

// mountBelow mounts one after the other, and returns those that it has mounted. It makes their places, which a
// container lacks before its first start.
func mountBelow(root string, all []mount.Mount) ([]mount.Mount, error) {
	for i, m := range all {
		source, err := os.Stat(m.Source)
		if err = makePlace(root, m.Target, err != nil || source.IsDir()); err == nil {
			err = m.Mount(root)
		}
		if err != nil {
			return all[:i], err
		}
	}
	return all, nil
}

// makePlace makes a directory or an empty file among a container's files, unless something is there.
func makePlace(root, path string, dir bool) error {
	at, err := fs.RootPath(root, path)
	if _, missing := os.Lstat(at); err != nil || missing == nil {
		return err
	}
	if dir {
		return os.MkdirAll(at, 0o755)
	}
	if err := os.MkdirAll(filepath.Dir(at), 0o755); err != nil {
		return err
	}
	return os.WriteFile(at, nil, 0o644)
}

// mountsAgain returns what a container had mounted that still is there, but for Shoal's own
// files. Root has the container's files.
func (e *Executor) mountsAgain(ctx context.Context, b runtime.Box, root string) (_ []mount.Mount, release func(), err error) {
	m := &mounted{}
	defer func() {
		if err != nil {
			m.release()
		}
	}()
	if m.places, err = arrange(userPlaces(b.Mounts()), within(root)); err != nil {
		return nil, nil, err
	}
	m.places = slices.DeleteFunc(m.places, func(p place) bool { return p.user.Type == spec.MountTmpfs })
	for i := range m.places {
		p := &m.places[i]
		if p.user.Type == spec.MountBind {
			err = e.bind(p, *p.user)
		} else if _, err = e.cfg.Volumes.Get(p.user.VolumeName(b.ID)); err == nil {
			err = e.volume(ctx, m, p, b.Task, "")
		}
		if err != nil {
			return nil, nil, err
		}
	}
	var out []mount.Mount
	for _, p := range cover(m.places, e.hide) {
		opts := slices.DeleteFunc(slices.Clone(p.Options), func(o string) bool { return o == "rro" })
		out = append(out, mount.Mount{Type: p.Type, Source: p.Source, Target: p.Destination, Options: opts})
	}
	return out, m.release, nil
}

var errStarted = errors.New("it is being restarted")

// looking is somebody who sees the files of a task that does not run.
type looking struct {
	end  context.CancelCauseFunc
	over chan struct{}
}

// look has one at a time see a task's files, until done is called or the context ends.
func (e *Executor) look(ctx context.Context, id string) (context.Context, func(), error) {
	for {
		e.mu.Lock()
		other := e.looked[id]
		if other == nil {
			ctx, end := context.WithCancelCause(ctx)
			l := &looking{end, make(chan struct{})}
			if e.looked == nil {
				e.looked = map[string]*looking{}
			}
			e.looked[id] = l
			e.mu.Unlock()
			return ctx, func() {
				e.mu.Lock()
				delete(e.looked, id)
				e.mu.Unlock()
				close(l.over)
				end(nil)
			}, nil
		}
		e.mu.Unlock()
		select {
		case <-ctx.Done():
			return nil, nil, ctx.Err()
		case <-other.over:
		}
	}
}

// lookAway ends who sees a task's files.
func (e *Executor) lookAway(ctx context.Context, id string) error {
	e.mu.Lock()
	l := e.looked[id]
	e.mu.Unlock()
	if l == nil {
		return nil
	}
	l.end(errStarted)
	select {
	case <-ctx.Done():
		return ctx.Err()
	case <-l.over:
		return nil
	}
}
