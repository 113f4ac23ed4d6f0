package integration

import "testing"

// TestMeshChaos is TestChaos on a lab with the mesh and NATs.
func TestMeshChaos(t *testing.T) {
	long(t)
	t.Parallel()
	if r := runChaos(t, true); len(r.Problems) == 0 && (r.Repairs == 0 || r.Packets == 0) {
		t.Errorf("the mesh wasn't checked: %s", r)
	}
}
