package runner

import (
	"net"
	"os"
	"path/filepath"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/spec"
)

// TestDockerSources: a mount of Docker's usual socket is one of Shoal's, unless the node has
// one there.
func TestDockerSources(t *testing.T) {
	dir := t.TempDir()
	own, usual, theirs, link := filepath.Join(dir, "own.sock"), filepath.Join(dir, "usual.sock"), filepath.Join(dir, "theirs.sock"), filepath.Join(dir, "link.sock")
	for _, p := range []string{own, theirs} {
		ln, err := net.Listen("unix", p)
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
	}
	if err := os.Symlink(own, link); err != nil {
		t.Fatal(err)
	}
	var ms []spec.Mount
	for _, src := range []string{own, usual, theirs, link, dir, filepath.Join(dir, "none")} {
		ms = append(ms, spec.Mount{Type: spec.MountBind, Source: src})
	}
	ms = append(ms, spec.Mount{Type: spec.MountVolume, Source: usual})
	if got := dockerSources(ms, own, []string{usual, theirs}); !slices.Equal(got, []string{own, usual, link}) {
		t.Errorf("%v", got)
	}
	if got := dockerSources(ms, "", []string{usual}); got != nil {
		t.Errorf("without Docker's API: %v", got)
	}
}
