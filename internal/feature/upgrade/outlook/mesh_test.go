package outlook

import (
	"slices"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestMeshIsolation(t *testing.T) {
	for cluster, want := range map[*shoalv1.Cluster]bool{
		{}:           false,
		{Mesh: true}: true,
		{Mesh: true, MeshIsolation: spec.IsolationOff}: true,
		{Mesh: true, MeshIsolation: spec.IsolationOn}:  false,
	} {
		changes := Of(Cluster{Level: levels.V1_2 - 1, Shown: &shoalv1.ShowClusterResponse{Cluster: cluster}})
		if slices.ContainsFunc(changes, func(c Change) bool { return c.Code == "mesh-isolation" }) != want {
			t.Errorf("%v: got %v", cluster, changes)
		}
	}
}
