package storage

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/moby/sys/mountinfo"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fstab"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/spec"
)

func testNode(t *testing.T) Node {
	t.Helper()
	root, err := filepath.EvalSymlinks(t.TempDir())
	at := func(name string) string { return filepath.Join(root, name) }
	err = errors.Join(err, os.MkdirAll(at("mnt/nfs/local"), 0o755), os.MkdirAll(at("srv/empty"), 0o755), os.MkdirAll(at("host/proc"), 0o755),
		os.WriteFile(at("srv/acme.json"), nil, 0o600), unix.Mkfifo(at("srv/pipe"), 0o600), os.Symlink(at("mnt/nfs"), at("srv/link")))
	if err != nil {
		t.Fatal(err)
	}
	mounts := []*mountinfo.Info{{Mountpoint: "/", FSType: "ext4"}, {Mountpoint: "/mnt/nfs", FSType: "autofs"},
		{Mountpoint: "/mnt/nfs", FSType: "nfs4"}, {Mountpoint: "/mnt/nfs/local", FSType: "xfs"}, {Mountpoint: "/host/proc", FSType: "proc"}}
	return Node{
		Volumes: &volume.Store{Dir: t.TempDir()},
		Files:   fstab.Machine{Root: root, Mounted: func() ([]*mountinfo.Info, error) { return mounts, nil }},
	}
}

func TestKinds(t *testing.T) {
	n := testNode(t)
	for name, options := range map[string]map[string]string{
		"nfs":   {"type": "nfs", "device": "nas:/db"},
		"bound": {"type": "none", "o": "bind", "device": "/mnt/nfs/db"},
		"disk":  {"type": "ext4", "device": "/dev/sdb"},
		"plain": nil,
	} {
		if _, _, err := n.Volumes.CreateWith(volume.Volume{Name: name, Options: options}); err != nil {
			t.Fatal(err)
		}
	}
	for source, want := range map[string]string{
		"/srv": spec.StorageLocal, "/srv/acme.json": spec.StorageLocal, "/missing": spec.StorageLocal, "/mnt/nfs/local": spec.StorageLocal,
		"/mnt/nfs/db": spec.StorageShared, "/srv/link": spec.StorageShared, "/mnt/nfsx": spec.StorageLocal,
		"/srv/pipe": spec.StorageNone, "/host/proc": spec.StorageNone,
		"nfs": spec.StorageShared, "bound": spec.StorageShared, "disk": spec.StorageLocal, "plain": "",
	} {
		m, err := spec.ParseVolume(source + ":/data")
		if got := n.kindOf(t.Context(), m); err != nil || got != want {
			t.Errorf("%s: got %q, %v, want %q", source, got, err, want)
		}
	}
}

func TestVolumesAreKeptOnRequest(t *testing.T) {
	n := testNode(t)
	data, scratch := spec.Mount{Type: spec.MountVolume, Target: "/db/"}, spec.Mount{Type: spec.MountVolume, Target: "/tmp"}
	task := spec.Task{ID: "task"}
	task.Spec.Mounts, task.Spec.Labels = []spec.Mount{data, scratch}, map[string]string{spec.LabelStack: "shop"}
	for _, m := range task.Spec.Mounts {
		if _, _, err := n.Volumes.Create(m.VolumeName(task.ID), nil, task.ID); err != nil {
			t.Fatal(err)
		}
	}
	if found, err := n.Examine(t.Context(), task); err != nil || len(found) > 0 {
		t.Fatalf("without the request: %v, %v", found, err)
	}
	task.KeepsVolumes = true
	found, err := n.Examine(t.Context(), task)
	if want := []spec.Storage{{Path: "/db/", Volume: data.VolumeName(task.ID)}}; err != nil || !slices.Equal(found, want) {
		t.Fatalf("got %v, %v, want %v", found, err, want)
	}
	named, err := n.Volumes.ListNamed()
	if err != nil || len(named) != 1 || spec.StackOf(named[0].Labels) != "shop" {
		t.Errorf("the node lists %+v, %v", named, err)
	}
}

func TestFilled(t *testing.T) {
	n := testNode(t)
	for path, want := range map[string]bool{"/srv": true, "/srv/acme.json": true, "/srv/empty": false, "/missing": false} {
		if filled, known := n.Filled(t.Context(), path); filled != want || !known {
			t.Errorf("%s: filled %t, known %t", path, filled, known)
		}
	}
}
