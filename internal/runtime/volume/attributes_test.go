package volume

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/inodeflags"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

func TestArchiveKeepsOddNamesAndAttributes(t *testing.T) {
	needtest.Root(t)
	const file = "caf\xe9"
	kept := map[string]bool{"security.NTACL": true, "trusted.a": true, "user.a=b%3D\xe9": true, "trusted.overlay.opaque": false}
	from, ours, tars := t.TempDir(), t.TempDir(), t.TempDir()
	check(t, os.WriteFile(filepath.Join(from, file), nil, 0o600), os.Symlink(file, filepath.Join(from, "link")))
	for name := range kept {
		check(t, unix.Setxattr(filepath.Join(from, file), name, []byte("y"), 0))
	}
	var archive bytes.Buffer
	check(t, Export(t.Context(), from, &archive))
	tar := exec.Command("tar", "-x", "--xattrs", "--xattrs-include=*", "-C", tars)
	tar.Stdin = bytes.NewReader(archive.Bytes())
	check(t, tar.Run(), Import(t.Context(), ours, &archive))
	for _, dir := range []string{ours, tars} {
		for name, want := range kept {
			if _, err := unix.Getxattr(filepath.Join(dir, "link"), name, nil); (err == nil) != want {
				t.Errorf("%s: attribute %q: %v", dir, name, err)
			}
		}
	}
}

func TestRemovesImmutableFiles(t *testing.T) {
	needtest.Root(t)
	s := &Store{Dir: t.TempDir()}
	v, _, err := s.Create("pg", nil, "")
	check(t, err, os.MkdirAll(filepath.Join(v.Path, "a/b"), 0o700))
	f, err := os.Open(filepath.Join(v.Path, "a"))
	check(t, err)
	check(t, inodeflags.Change(f, inodeflags.Locks, inodeflags.Immutable), f.Close(), s.Remove("pg"))
	if left, _ := os.ReadDir(s.Dir); len(left) > 0 {
		t.Errorf("left behind: %v", left)
	}
}
