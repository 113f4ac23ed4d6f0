package integration

import (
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
