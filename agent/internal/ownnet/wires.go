package ownnet

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/spec"
)

// Wires lists the addresses that a node has handed over to its tasks. places are the node's namespaces.
func Wires(v *spec.View, places []trace.Place) (out []trace.Wire) {
	byNetns := map[string]trace.Place{}
	for _, p := range places {
		byNetns[p.Netns] = p
	}
	for _, b := range v.Sandboxes {
		if !b.Handover.Started {
			continue
		}
		service, _ := v.Service(b.Service)
		direct := b.Ports // they lead to the first network with a way out
		for _, a := range b.Attachments {
			n, ok := v.Network(a.Network)
			if !ok || a.Leaving != 0 || a.Joined > b.Handover.Wired {
				continue
			}
			w := trace.Wire{Task: byNetns[b.Netns], Network: byNetns[spec.OverlayNetns(v.Instance, n)], Subnets: n.Subnets,
				Internal: n.Internal, Replica: b.Service != "" || a.Service != ""}
			if !n.Internal {
				w.Ports, direct = direct, nil
			}
			if service.EntersBy(n.ID) {
				w.Ports = slices.Concat(w.Ports, service.Ports)
			}
			for _, addr := range a.Addrs {
				if i := slices.IndexFunc(n.Gateways, func(g netip.Addr) bool { return g.Is6() == addr.Is6() }); i >= 0 {
					w.Addr, w.Gateway = addr, n.Gateways[i]
					out = append(out, w)
				}
			}
		}
	}
	return out
}
