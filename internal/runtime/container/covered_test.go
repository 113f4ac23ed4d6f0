package container

import (
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/shoalnet/shoal/internal/testkit/needtest"
	"github.com/shoalnet/shoal/spec"
)

func TestACoveredVolumeHasItsDirectory(t *testing.T) {
	needtest.Root(t)
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	image, top, outside := t.TempDir(), t.TempDir(), t.TempDir()
	for _, name := range []string{"new", "point", "used", "link"} {
		must(os.MkdirAll(filepath.Join(image, "db", name), 0o700))
		must(os.Chown(filepath.Join(image, "db", name), 999, 999))
	}
	must(os.Mkdir(filepath.Join(top, "point"), 0o755))
	must(os.MkdirAll(filepath.Join(top, "used/table"), 0o755))
	must(os.Symlink(outside, filepath.Join(top, "link")))
	places := []place{{Mount: specs.Mount{Source: top}, as: "/db", user: &spec.Mount{Type: spec.MountBind}}}
	for name, want := range map[string]uint32{"new": 999, "point": 999, "used": 0, "not/in/image": 0, "link": 0} {
		if err := makeCovered(places, "/db/"+name, image); (err != nil) != (name == "link") {
			t.Errorf("%s: %v", name, err)
		}
		is, err := os.Stat(filepath.Join(top, name))
		must(err)
		if got := is.Sys().(*syscall.Stat_t).Uid; got != want {
			t.Errorf("%s belongs to %d, want %d", name, got, want)
		}
	}
}
