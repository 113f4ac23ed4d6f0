package container

import (
	"context"
	"errors"
	"io"
	"maps"
	"os"
	"path"
	"slices"
	"strings"
	"syscall"

	"github.com/containerd/containerd/v2/client"
	"github.com/containerd/continuity/fs"

	"github.com/shoalnet/shoal/spec"
)

// A named volume or a node's directory takes the place of an image's VOLUME below it. The program still expects that
// directory, with the owner and mode that it has in the image.

// coveredVolumes creates the directories of an image's covered VOLUMEs. A file server may refuse that, and the program
// may not need it.
func (e *Executor) coveredVolumes(ctx context.Context, places []place, img client.Image, root string) error {
	cfg, err := imageConfig(ctx, img)
	if err != nil {
		return err
	}
	for _, dir := range slices.Sorted(maps.Keys(cfg.Config.Volumes)) {
		if err := makeCovered(places, dir, root); err != nil {
			e.log.Warn("can't create the directory of an image's VOLUME in the mount above it", "path", dir, "error", err)
		}
	}
	return nil
}

// makeCovered creates the directory of a VOLUME in the mount that covers it, if there is one. places are in the order of
// mounting, and image has the image's files.
func makeCovered(places []place, dir, image string) error {
	dir = path.Join("/", dir)
	for _, p := range slices.Backward(places) {
		if p.as == dir {
			return nil
		}
		if !isBelow(dir, p.as) {
			continue
		}
		if !takesData(p) {
			return nil
		}
		like, err := fs.RootPath(image, dir)
		if err != nil {
			return err
		}
		return makeLike(p.Source, strings.TrimPrefix(dir, p.as+"/"), like)
	}
	return nil
}

func takesData(p place) bool {
	if p.user == nil || p.file {
		return false
	}
	return p.user.Type != spec.MountTmpfs && !p.user.ReadOnly
}

// makeLike creates a directory below top, with the owner and mode of another if that exists. It also gives these to an
// empty directory of root, which may be the mount point of an earlier volume. It follows no link out of top.
func makeLike(top, name, like string) error {
	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	if err := root.MkdirAll(name, 0o755); err != nil {
		return err
	}
	want, err := os.Stat(like)
	if err != nil || !want.IsDir() {
		return nil // the image has none
	}
	dir, err := root.OpenFile(name, os.O_RDONLY|syscall.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	is, err := dir.Stat()
	if err != nil {
		return err
	}
	_, err = dir.Readdirnames(1)
	if !errors.Is(err, io.EOF) || is.Sys().(*syscall.Stat_t).Uid != 0 {
		return nil
	}
	owner := want.Sys().(*syscall.Stat_t)
	return errors.Join(dir.Chown(int(owner.Uid), int(owner.Gid)), dir.Chmod(want.Mode()))
}
