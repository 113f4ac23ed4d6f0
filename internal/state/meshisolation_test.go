package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestUpgradeIsolatesMesh(t *testing.T) {
	c := newClusterAt(t, levels.V1_2-1, 24)
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2 - 1}})
	c.must(Command{EnableMesh: &EnableMesh{}})
	c.must(Command{UpdateCluster: &UpdateCluster{MeshIsolation: spec.IsolationOff}})
	c.must(Command{RaiseLevel: &RaiseLevel{Level: levels.V1_2}})
	if got, _ := c.s.Cluster(); got.MeshIsolation != spec.IsolationOn {
		t.Errorf("the isolation is %q after the upgrade", got.MeshIsolation)
	}
}
