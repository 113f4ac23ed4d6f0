package state

import (
	"testing"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestPortsOnAnInternalNetwork(t *testing.T) {
	for name, k := range map[string]struct {
		cluster, node int
		kind          error
		refusal       string
	}{
		"older managers": {levels.V1_2 - 1, levels.V1_2, ErrInvalid, "isn't internal"},
		"an older node":  {levels.V1_2, levels.V1_2 - 1, ErrLevel, "upgrade Shoal there"},
		"this version":   {cluster: levels.V1_2, node: levels.V1_2},
	} {
		t.Run(name, func(t *testing.T) {
			c := newClusterAt(t, k.cluster, 24)
			n, _ := c.s.NodeByID(c.joinAll(1)[0].id)
			n.Level = k.node
			c.must(Command{UpsertNode: &UpsertNode{Node: n}})
			in := c.net("in", func(n *spec.Network) { n.Internal = true })
			db, err := c.try("db", 1, func(s *spec.ServiceSpec) {
				s.Networks = []spec.NetworkAttachment{{Network: "in"}}
				s.Ports = []spec.Port{tcp(9187, 80, spec.PortIngress)}
			})
			if k.kind != nil {
				wantErr(t, err, k.kind, k.refusal)
			} else if err != nil || db.Ingress != in.ID || len(db.Spec.Networks) != 1 {
				t.Errorf("got %+v, %v", db, err)
			}
		})
	}
}
