package container

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/containerd/v2/core/mount"
	"github.com/containerd/continuity/fs"
	"github.com/containerd/errdefs"
	"github.com/opencontainers/image-spec/identity"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/runtime/taskvolumes"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

// mounted is what a container has beside its image.
type mounted struct {
	places  []place
	volumes []string // their names
	undo    []func()
}

// release gives up what was needed until the container is made.
func (m *mounted) release() {
	for _, fn := range slices.Backward(m.undo) {
		fn()
	}
	m.undo = nil
}

func (m *mounted) specs() []specs.Mount {
	var out []specs.Mount
	for _, p := range m.places {
		out = append(out, p.Mount)
	}
	return out
}

// mounts readies what a box has beside its image. Volumes that are not there are made, and
// empty ones are filled with what the image has at their place, unless the container was kept.
// Call release once it is made.
func (e *Executor) mounts(ctx context.Context, c *client.Client, img client.Image, b runtime.Box, kept bool) (*mounted, error) {
	m := &mounted{}
	all := append(ownPlaces(b), userPlaces(b.Mounts())...)
	var err error
	if len(b.Mounts()) == 0 {
		// Nothing of Shoal's own is in the way of another.
		m.places, err = arrange(all, func(target string) (string, error) { return target, nil })
	} else {
		err = e.withImage(ctx, c, img, b.ID, func(root string) error {
			if m.places, err = arrange(all, within(root)); err != nil {
				return err
			}
			markInImage(m.places, root)
			if kept {
				root = ""
			}
			if err := e.sources(ctx, m, b.Task, root); err != nil || kept {
				return err
			}
			return e.coveredVolumes(ctx, m.places, img, root)
		})
	}
	if err == nil {
		m.places, err = mountPoints(cover(m.places, e.hide))
	}
	if err == nil && b.Spec.Init {
		var exe string
		exe, err = os.Executable()
		m.places = append(m.places, place{Mount: specs.Mount{Destination: initPath, Type: "bind", Source: exe, Options: []string{"bind", "ro", "rprivate"}}})
	}
	if err != nil {
		m.release()
		return nil, err
	}
	if err := showLongID(m.places, b); err != nil {
		e.log.Warn("a container won't find its ID in /proc/self/mountinfo", "task", b.Name, "error", err)
	}
	return m, nil
}

// within resolves the symbolic links of paths in the directory root, as for a program that has
// it as its root.
func within(root string) func(string) (string, error) {
	return func(target string) (string, error) {
		p, err := fs.RootPath(root, target)
		if err != nil {
			return "", err
		}
		return filepath.Join("/", strings.TrimPrefix(p, root)), nil
	}
}

// withImage has do see the files of an image.
func (e *Executor) withImage(ctx context.Context, c *client.Client, img client.Image, id string, do func(root string) error) error {
	diffIDs, err := img.RootFS(ctx)
	if err != nil {
		return err
	}
	sn := c.SnapshotService(e.cfg.Snapshotter)
	key := e.snapshotKey(id) + "-volume"
	ms, err := sn.View(ctx, key, identity.ChainID(diffIDs).String())
	if errdefs.IsAlreadyExists(err) {
		ms, err = sn.Mounts(ctx, key)
	}
	if err != nil {
		return e.unavailable(err)
	}
	defer func() {
		ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout)
		defer cancel()
		_ = sn.Remove(ctx, key)
	}()
	var did error
	if err := mount.WithReadonlyTempMount(ctx, ms, func(root string) error { did = do(root); return nil }); err != nil {
		return errors.Join(did, fmt.Errorf("read the image's files: %w", err))
	}
	return did
}

// sources finds or makes what is mounted at the user's places. Image is where the image's files
// are, for volumes; "": these are not filled.
func (e *Executor) sources(ctx context.Context, m *mounted, t runtime.Task, image string) error {
	for i := range m.places {
		p := &m.places[i]
		if p.user == nil {
			continue
		}
		var err error
		switch p.user.Type {
		case spec.MountTmpfs:
			p.Mount = tmpfs(*p.user, p.Destination)
		case spec.MountBind:
			if e.cfg.Volumes != nil && standsForVolumes(t, *p.user, dockerVolumes) {
				err = e.bindVolumes(p)
			} else {
				err = e.bind(p, *p.user)
			}
		case spec.MountVolume:
			err = e.volume(ctx, m, p, t, image)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// volume finds or makes the volume at a place. An empty one begins with what the image has
// there, as in Docker.
func (e *Executor) volume(ctx context.Context, m *mounted, p *place, t runtime.Task, image string) error {
	if e.cfg.Volumes == nil {
		return errors.New("this node doesn't support volumes")
	}
	want := taskvolumes.Wanted(t, *p.user)
	var fill volume.Filler
	if image != "" && !p.user.NoCopy && p.user.Subpath == "" {
		from, err := fs.RootPath(image, p.Destination)
		if err != nil {
			return err
		}
		// Without a filler, nothing is written to a volume, which may be on another's server.
		if fi, err := os.Stat(from); !errors.Is(err, os.ErrNotExist) && (err != nil || fi.IsDir()) {
			fill = func(ctx context.Context, to string) (bool, error) {
				v, err := e.cfg.Volumes.Get(want.Name)
				if err != nil {
					return false, err
				}
				if err := volume.Copy(ctx, from, to); err != nil {
					return false, err
				}
				return true, keepOwner(v.Path, to, uidIn(image, t.Spec.User))
			}
		}
	}
	v, release, err := e.cfg.Volumes.Use(ctx, want, fill)
	if err != nil {
		return err
	}
	m.undo = append(m.undo, func() { release(); e.idle(ctx, v.Name) })
	m.volumes = append(m.volumes, v.Name)
	as := *p.user
	as.Source = v.Path
	if p.user.Subpath != "" {
		from, done, err := e.subpath(v, p.user.Subpath)
		if err != nil {
			return err
		}
		m.undo = append(m.undo, done)
		as.Source = from
		return bound(p, as)
	}
	if v.Binds() {
		opts := strings.Split(v.Options["o"], ",")
		as.ReadOnly = as.ReadOnly || slices.Contains(opts, "ro")
		return e.bind(p, as)
	}
	return bound(p, as)
}

// idle unmounts a volume with options that no container has.
func (e *Executor) idle(ctx context.Context, name string) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), rpcTimeout)
	defer cancel()
	if err := e.cfg.Volumes.Idle(ctx, name, e.users(name)); err != nil {
		e.log.Warn("can't unmount an unused volume", "volume", name, "error", err)
	}
}

// users returns what names the tasks that have a volume.
func (e *Executor) users(name string) func(context.Context) ([]string, error) {
	return func(ctx context.Context) ([]string, error) {
		used, err := e.VolumesInUse(ctx)
		return used[name], err
	}
}

// initPath is where --init puts its program, as Docker does.
const initPath = "/sbin/docker-init"

func tmpfs(m spec.Mount, to string) specs.Mount {
	opts := []string{"nosuid", "nodev", "noexec"}
	for _, o := range m.Options {
		if neg, ok := map[string]string{"suid": "nosuid", "dev": "nodev", "exec": "noexec"}[o]; ok {
			for i := range opts {
				if opts[i] == neg {
					opts[i] = o
				}
			}
			continue
		}
		opts = append(opts, o)
	}
	if m.Size > 0 {
		opts = append(opts, "size="+strconv.FormatInt(m.Size, 10))
	}
	mode := m.Mode
	if mode == 0 {
		mode = defaultTmpfsMode
	}
	rw := "rw"
	if m.ReadOnly {
		rw = "ro"
	}
	return specs.Mount{Destination: to, Type: "tmpfs", Source: "tmpfs", Options: append(opts, fmt.Sprintf("mode=%o", mode), rw)}
}
