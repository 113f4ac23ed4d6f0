package trace

import (
	"context"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// A node has more addresses than it advertises, such as that of a VPN. Its published ports answer at all of them.

const (
	maxAsked = 64 // nodes that are asked for an address
	askWait  = 2 * time.Second
)

// nodeWith returns the only node that has an address, or nil. It searches once for each address of a trace.
func (c Cluster) nodeWith(ctx context.Context, a netip.Addr) *shoalv1.NodeInfo {
	if !a.IsGlobalUnicast() || !c.party(a.String()).outside || c.floating(a.String()) != nil {
		return nil
	}
	if _, searched := c.owners[a]; !searched {
		c.owners[a] = c.askNodes(ctx, a)
	}
	return c.owners[a]
}

// askNodes is the search of nodeWith. Nodes of the mesh list their addresses, and the others trace a ping.
func (c Cluster) askNodes(ctx context.Context, a netip.Addr) *shoalv1.NodeInfo {
	ctx, cancel := context.WithTimeout(ctx, askWait)
	defer cancel()
	has := make([]bool, len(c.Nodes))
	var wg sync.WaitGroup
	for i, n := range c.Nodes {
		switch {
		case n.GetMesh() != nil:
			has[i] = endpointIndex(n, a.String()) >= 0
		case i < maxAsked && n.GetStatus() == spec.NodeReady:
			wg.Go(func() {
				resp, err := c.Walk(ctx, n.GetId(), &shoalv1.TraceRequest{Protocol: "icmp", Dst: a.String()})
				has[i] = err == nil && resp.GetDst() == a.String() && (resp.GetEnd() == Delivered || resp.GetSrc() == a.String())
			})
		}
	}
	wg.Wait()
	if i := slices.Index(has, true); i >= 0 && !slices.Contains(has[i+1:], true) {
		return c.Nodes[i]
	}
	return nil
}

// endpointIndex returns the place of an address among those that a node of the mesh lists, or -1.
func endpointIndex(n *shoalv1.NodeInfo, addr string) int {
	m := api.ToMeshNode(n.GetMesh())
	if m == nil {
		return -1
	}
	return slices.IndexFunc(m.Endpoints, func(at netip.AddrPort) bool { return at.Addr().String() == addr })
}

// receiver returns the other node that gets a packet which has left a node, by its ID, for a private address, or nil.
func (c Cluster) receiver(ctx context.Context, from string, resp *shoalv1.TraceResponse) *shoalv1.NodeInfo {
	to, err := netip.ParseAddr(resp.GetDst())
	i := slices.IndexFunc(c.Nodes, func(n *shoalv1.NodeInfo) bool { return n.GetId() == from })
	if err != nil || i < 0 || resp.GetTunnel() != nil || spec.PublicAddr(to) {
		return nil
	}
	sender, n := c.Nodes[i], c.nodeWith(ctx, to)
	if n == nil || n == sender {
		return nil
	}
	// In the mesh, the owner may be at another site with the same range. So the pair must use the address, or the packet
	// must have left by a further network of the sender.
	uses := slices.ContainsFunc(sender.GetWays(), func(w *shoalv1.Way) bool {
		at, _ := netip.ParseAddrPort(w.GetAddr())
		return at.Addr() == to
	})
	if n.GetMesh() != nil && !uses && !isFurther(sender, resp.GetSrc()) {
		return nil
	}
	return n
}

// isFurther reports whether a node of the mesh lists a private address after that of its default route.
func isFurther(n *shoalv1.NodeInfo, addr string) bool {
	a, err := netip.ParseAddr(addr)
	return err == nil && !spec.PublicAddr(a) && endpointIndex(n, addr) > 0
}
