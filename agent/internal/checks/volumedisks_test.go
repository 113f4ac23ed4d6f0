package checks

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestVolumeDisks(t *testing.T) {
	needtest.Root(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	disk := func(dir, options string) {
		t.Helper()
		must(os.MkdirAll(dir, 0o755))
		must(unix.Mount("tmpfs", dir, "tmpfs", 0, options))
		t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	}
	store := &volume.Store{Dir: filepath.Join(t.TempDir(), "volumes")}
	disk(store.Dir, "size=4m")
	paths := map[string]string{}
	for _, name := range []string{"logs", "mail", "pg"} {
		v, _, err := store.Create(name, nil, "")
		must(err)
		paths[name] = v.Path
	}
	disk(paths["mail"], "size=4m,nr_inodes=20")
	check := func() string { return doctortest.Run(t, &doctor.Node{}, VolumeDisks(store, nil)) }
	if got := check(); got != "" {
		t.Errorf("empty disks: %s", got)
	}

	must(os.WriteFile(paths["pg"]+"/table", make([]byte, 3800<<10), 0o600))
	doctortest.Says(t, "95%", check(), "warn the disk of volumes logs", "pg ("+store.Dir+") is nearly full", "of 4.194MB are free")
	if os.WriteFile(paths["pg"]+"/more", make([]byte, 1<<20), 0o600) == nil {
		t.Fatal("the disk isn't full")
	}
	for i := 0; os.WriteFile(fmt.Sprint(paths["mail"], "/", i), nil, 0o600) == nil; i++ {
		if i > 20 {
			t.Fatal("the disk has more inodes")
		}
	}
	doctortest.Says(t, "full", check(), "is full, so writes fail: 0B",
		"the disk of volume mail ("+paths["mail"]+") is full, so no file can be created: 0 of 20 inodes")
}

func TestLow(t *testing.T) {
	const gb = 1 << 30
	for _, c := range []struct {
		free, total uint64
		want        bool
	}{
		{0, 0, false}, {2 * gb, 20 * gb, true}, {3 * gb, 20 * gb, false}, {50 * gb, 1000 * gb, false}, {20 * gb, 1000 * gb, true},
	} {
		if got := low(c.free, c.total, lowBytes); got != c.want {
			t.Errorf("%d of %d GiB free: low is %v", c.free/gb, c.total/gb, got)
		}
	}
}
