package container

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/containerd/v2/client"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Make implements runtime.BoxMaker. It makes the container's file system, and makes and fills its volumes. Start
// replaces the container's spec and labels.
func (e *Executor) Make(ctx context.Context, b runtime.Box) (err error) {
	ctx, cancel := context.WithTimeout(ctx, fillTimeout)
	defer cancel()
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return err
	}
	if kept, err := e.kept(ctx, c, b.ID); err != nil || kept != nil {
		return err
	}
	img, err := e.find(ctx, c, b.Spec.Image)
	if err != nil {
		return err
	}
	ctx, done, err := e.lease(ctx)
	if err != nil {
		return err
	}
	defer func() { done(err != nil) }()
	if err := e.unpack(ctx, img); err != nil {
		return err
	}
	m := &mounted{}
	defer m.release()
	if err := e.makeVolumes(ctx, c, img, b, m); err != nil {
		return err
	}
	labels := map[string]string{labelInstance: e.cfg.Instance, labelTask: b.Name, labelKeep: "true"}
	if len(m.volumes) > 0 {
		labels[labelVolumes] = strings.Join(m.volumes, ",")
	}
	_, err = c.NewContainer(ctx, b.ID, client.WithImage(img), client.WithContainerLabels(labels),
		client.WithSnapshotter(e.cfg.Snapshotter), client.WithNewSnapshot(e.snapshotKey(b.ID), img),
		client.WithRuntime(e.cfg.Runtime, nil), client.WithNewSpec())
	return e.unavailable(err)
}

// makeVolumes makes and fills the volumes of a box, and adds them to m. What else it mounts may not be there yet.
func (e *Executor) makeVolumes(
	ctx context.Context, c *client.Client, img client.Image, b runtime.Box, m *mounted,
) error {
	volumes := slices.DeleteFunc(b.Mounts(), func(m spec.Mount) bool { return m.Type != spec.MountVolume })
	if len(volumes) == 0 {
		return nil
	}
	return e.withImage(ctx, c, img, b.ID, func(root string) (err error) {
		if m.places, err = arrange(userPlaces(volumes), within(root)); err != nil {
			return err
		}
		return e.sources(ctx, m, b.Task, root)
	})
}

// unpack makes the files of an image, unless they are there.
func (e *Executor) unpack(ctx context.Context, img client.Image) error {
	ok, err := img.IsUnpacked(ctx, e.cfg.Snapshotter)
	if err == nil && !ok {
		err = img.Unpack(ctx, e.cfg.Snapshotter)
	}
	if err != nil {
		return fmt.Errorf("unpack it: %w", err)
	}
	return nil
}

// Size implements runtime.Sizer.
func (e *Executor) Size(ctx context.Context, id string) (int64, error) {
	c, ctx, err := e.conn(ctx)
	if err != nil {
		return 0, err
	}
	used, err := c.SnapshotService(e.cfg.Snapshotter).Usage(ctx, e.snapshotKey(id))
	return used.Size, e.unavailable(err)
}

var (
	_ runtime.BoxMaker = (*Executor)(nil)
	_ runtime.Sizer    = (*Executor)(nil)
)
