package integration

import (
	"os/exec"
	"path/filepath"
	"testing"
)

// testPullAfterLoad pulls an image whose files the node has already, from layers that weren't compressed.
func testPullAfterLoad(t *testing.T, r *registry) {
	image, name := web(t, "amd64", "loaded first"), plain+"/twin:1"
	r.ok("node1", "shoal image load -i %s", image.archive(t, "twin:0"))
	r.push(image, "twin", "1")
	r.ok("node1", "shoal pull %s", name)
	saved := filepath.Join(t.TempDir(), "twin.tar")
	r.ok("node1", "shoal image save -o %s %s", saved, name)
	r.ok("node2", "shoal image load -i %s", saved)
}

func testLoadCompressed(t *testing.T, r *registry) {
	archive := web(t, "amd64", "compressed").archive(t, "small:1")
	if out, err := exec.Command("gzip", "-1", archive).CombinedOutput(); err != nil {
		t.Fatalf("gzip: %v: %s", err, out)
	}
	if got := r.ok("node1", "shoal image load -i %s.gz", archive); got != "Loaded image: small:1" {
		t.Errorf("the load printed %q", got)
	}
}
