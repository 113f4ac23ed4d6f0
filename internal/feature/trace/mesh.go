package trace

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/mesh/waytext"
)

// relayAt reports whether a node is a relay at an address. The addresses of other nodes may be in several sites.
func relayAt(n *shoalv1.NodeInfo, a netip.Addr) bool {
	return n.GetMesh().GetRelay() && api.ToMeshNode(n.GetMesh()).HasAddrIn(netip.PrefixFrom(a, a.BitLen()))
}

// meshStep adds the way through the mesh between two nodes to a path, if the sender has reported one.
func (c Cluster) meshStep(p *Path, l leg) {
	i := slices.IndexFunc(c.Nodes, func(n *shoalv1.NodeInfo) bool { return n.GetId() == l.from })
	if i < 0 || c.Nodes[i].GetMesh() == nil {
		return
	}
	if way := waytext.To(c.Nodes[i], c.nodeName(l.to)); way != nil {
		p.Steps = append(p.Steps, Step{Node: c.nodeName(l.from), Where: "host", At: "mesh",
			Text: "path to " + way.GetNode() + ": " + waytext.Long(way)})
	}
}
