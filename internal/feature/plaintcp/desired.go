package plaintcp

import (
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/spec"
)

// State is what a node's kernel should have.
type State struct {
	// At is where the node accepts outer connections. It is invalid while plain TCP is off.
	At netip.AddrPort
	// Spoiled is set if the node's cards spoil the packets of tunnels that they offload.
	Spoiled bool
	// Asked is set if another node has asked for an outer connection. This one then serves it with any cards.
	Asked    bool
	Networks []Network // by ID
}

// Network is one whose connections may leave the tunnel.
type Network struct{ ID, Name, Netns string }

// Desired returns what a View asks of a node that has plain TCP on.
func Desired(v *spec.View) State {
	s := State{At: netip.AddrPortFrom(v.Underlay.Addr, uint16(v.Underlay.VXLANPort)), Spoiled: v.Underlay.NoOffload}
	for _, n := range v.Networks {
		if fastpath.MayLeaveTunnel(n) {
			s.Networks = append(s.Networks, Network{n.ID, n.Name, spec.OverlayNetns(v.Instance, n)})
		}
	}
	return s
}

// Has reports whether a network's connections may leave the tunnel.
func (s State) Has(network string) bool {
	return slices.ContainsFunc(s.Networks, func(n Network) bool { return n.ID == network })
}
