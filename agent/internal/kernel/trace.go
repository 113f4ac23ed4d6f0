package kernel

import (
	"context"
	"net/netip"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/overlay"
)

// TraceNode describes this node's namespaces, and the other nodes.
func (k *Reader) TraceNode(ctx context.Context, vxlanPort int) trace.Node {
	v := k.Data.View()
	n := ownnet.Places(v)
	n.VXLANPort, n.Peers, n.PlainTCP = vxlanPort, map[netip.Addr]string{}, k.PlainTCP
	if v == nil {
		return n
	}
	for _, p := range v.Peers {
		for _, a := range overlay.Routers(p.Number) {
			n.Peers[a] = p.Name
		}
	}
	if k.Data.Sockets != nil {
		if have, err := k.Data.Sockets.Look(ctx); err == nil && have.Fault == "" {
			n.InSocket = have.Balances
		}
	}
	if k.DataPath == "ipvs" {
		if have, err := k.Data.VIP.Look(ctx); err == nil {
			backends := map[string][]netip.Addr{}
			for _, x := range have.Networks {
				for _, s := range x.Servers {
					backends[x.Namespace+" "+s.VIP.String()] = s.Takes()
				}
			}
			n.Backends = func(netns string, vip netip.Addr) []netip.Addr { return backends[netns+" "+vip.String()] }
		}
	}
	return n
}
