package checks

import (
	"context"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

type imagesIn struct {
	imageStore
	dir string
}

type imageStore = runtime.Images

func (s imagesIn) ImageDir(context.Context) string { return s.dir }

func (imagesIn) Images(context.Context) ([]runtime.Image, error) {
	return []runtime.Image{
		{Digest: "a", Size: 2e6}, {Digest: "a", Size: 2e6}, {Digest: "b", Size: 1e6},
		{Digest: "c", Size: 7e6}, {Digest: "c", Size: 7e6, InUse: []string{"web.1"}},
	}, nil
}

func TestDisksWithoutVolumes(t *testing.T) {
	needtest.Root(t)
	disk := func() string {
		dir := t.TempDir()
		if err := unix.Mount("tmpfs", dir, "tmpfs", 0, "size=32m"); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
		return dir
	}
	fill := func(dir string) {
		if err := os.WriteFile(filepath.Join(dir, "much"), make([]byte, 31<<20), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	data, images := disk(), disk()
	check := func() string {
		return doctortest.Run(t, &doctor.Node{DataDir: data}, VolumeDisks(nil, imagesIn{dir: images}))
	}
	if got := check(); got != "" {
		t.Errorf("empty disks: %s", got)
	}
	fill(images)
	doctortest.Says(t, "images", check(), "the disk of images ("+images+") is nearly full", "no task uses 2 images of 3MB", "shoal image prune --all")
	fill(data)
	doctortest.Says(t, "data", check(), "the disk of the agent's data ("+data+") is nearly full")
}
