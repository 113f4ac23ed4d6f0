package integration

import (
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/chaos"
)

// TestMeshChaos is TestChaos on a lab with the mesh and NATs.
func TestMeshChaos(t *testing.T) {
	long(t)
	t.Parallel()
	if r := runChaos(t, chaos.Options{Name: "natchaos", Mesh: true}, "-mesh"); len(r.Problems) == 0 && (r.Repairs == 0 || r.Packets == 0) {
		t.Errorf("the mesh wasn't checked: %s", r)
	}
}
