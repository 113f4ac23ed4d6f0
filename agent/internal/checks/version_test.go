package checks

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/node/doctortest"
	"github.com/shoalnet/shoal/spec"
)

func TestVersionNamesNodesThatAreTooOld(t *testing.T) {
	for _, c := range []struct {
		cluster int
		node    spec.Node
		want    string
	}{
		{levels.Current, spec.Node{Role: spec.RoleWorker, Status: spec.NodeDown, Level: levels.Lowest}, "feature level 30"},
		{levels.Current, spec.Node{Role: spec.RoleWorker, Status: spec.NodeDown, Level: levels.V1_0}, "on n2 is older than 1.1.0, so no replicas run there"},
		{levels.V1_0, spec.Node{Role: spec.RoleManager, Status: spec.NodeReady, Level: levels.V1_0}, "on n2 is older than 1.1.0, and an upgraded leader takes no changes"},
	} {
		a := &assignment.Assignment{}
		c.node.Name = "n2"
		a.Level, a.Nodes = c.cluster, []spec.Node{c.node}
		n := &doctor.Node{Assignment: func() *assignment.Assignment { return a }}
		doctortest.Says(t, c.want, doctortest.Run(t, n, Version), c.want)
	}
}
