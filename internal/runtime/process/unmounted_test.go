package process

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/fstab"
)

// A host task can't write to the mount point of a missing share, and gets the share once it is mounted.
func TestUnmountedShare(t *testing.T) {
	f := setup(t)
	node := t.TempDir()
	share := filepath.Join(node, "share")
	if err := unix.Mount("tmpfs", node, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = unix.Unmount(node, unix.MNT_DETACH) })
	script := filepath.Join(node, "script")
	err := errors.Join(unix.Mount("", node, "", unix.MS_SHARED, ""), os.Mkdir(share, 0o755), // shared, as under systemd
		os.WriteFile(filepath.Join(node, "fstab"), []byte("server:/x "+share+" nfs nofail\n"), 0o644),
		os.WriteFile(script, []byte("cd "+node+"; until touch share/file; do touch refused; sleep 0.05; done; sleep 1000"), 0o644), f.Close())
	if err != nil {
		t.Fatal(err)
	}
	if f.Runtime, err = New(Config{StateDir: f.state, RunDir: f.run, Mounts: fstab.New(node), Log: slog.New(slog.DiscardHandler)}); err != nil {
		t.Fatal(err)
	}
	await := func(file string) {
		t.Helper()
		for end := time.Now().Add(time.Minute); !exists(file); time.Sleep(20 * time.Millisecond) {
			if time.Now().After(end) {
				t.Fatalf("the task has not made %s", file)
			}
		}
	}

	if _, err := f.Create(f.ctx(), f.task("touch", share+"/file")); err == nil || !strings.Contains(err.Error(), share+" is not mounted") {
		t.Errorf("a task that names the share: %v", err)
	}
	f.running("sh", script)
	await(filepath.Join(node, "refused"))
	if err := unix.Mount("tmpfs", share, "tmpfs", 0, ""); err != nil {
		t.Fatal(err)
	}
	await(filepath.Join(share, "file"))
}
