package outlook

import (
	"net/netip"
	"slices"
	"testing"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

func TestEncryption(t *testing.T) {
	private := spec.Node{Name: "private", Addr: netip.MustParseAddr("10.0.0.1"), Level: levels.V1_1}
	public := spec.Node{Name: "public", Addr: netip.MustParseAddr("203.0.113.1"), Level: levels.V1_1, Encrypts: true}
	for _, c := range []struct {
		cluster *shoalv1.Cluster
		nodes   []spec.Node
		want    []string
	}{
		{&shoalv1.Cluster{Id: "c"}, []spec.Node{private}, nil},
		{&shoalv1.Cluster{Id: "c"}, []spec.Node{public}, []string{"c"}},
		{&shoalv1.Cluster{Id: "c"}, []spec.Node{private, public}, []string{"c", "private"}},
		{&shoalv1.Cluster{Id: "c", Encrypt: true}, []spec.Node{public}, nil},
		{&shoalv1.Cluster{Id: "c", Mesh: true}, []spec.Node{public}, nil},
	} {
		var got []string
		for _, change := range Of(Cluster{Level: levels.V1_1, Nodes: c.nodes, Shown: &shoalv1.ShowClusterResponse{Cluster: c.cluster}}) {
			if change.Code == "encryption" {
				got = append(got, change.Name)
			}
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%v with %d nodes: the changes concern %q, want %q", c.cluster, len(c.nodes), got, c.want)
		}
	}
}
