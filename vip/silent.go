package vip

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// A UDP flow stays with its backend, and no reset ends it. So the flows of a backend that gets no packets any more are
// moved before its node is declared dead. Its TCP connections stay, because they survive a short outage.

// Way names the tracked flows from any client of a VIP to one backend.
type Way struct{ VIP, Backend netip.Addr }

// MoveFlows forgets the UDP flows of lost backends, so that the next datagram of each is balanced anew.
type MoveFlows struct {
	Network Network // without Servers
	Ways    []Way
}

// Owner implements reconcile.Owned.
func (o MoveFlows) Owner() objects.Owner { return o.Network.owner() }

// Object implements reconcile.Op.
func (o MoveFlows) Object() string { return "network " + o.Network.Name + ": udp flows" }

func (o MoveFlows) String() string {
	return fmt.Sprintf("%s: move from %d backends that don't answer", o.Object(), len(o.Ways))
}

// outOfReach reports whether packets for a node's tasks get lost. A node whose agent alone is silent isn't.
func outOfReach(p spec.Peer) bool { return p.Dark || p.Silent }

// lost returns the backends that are out of reach, if another one takes their flows.
func (r *replicas) lost(v *spec.View, backends []Backend) (out []netip.Addr) {
	far := func(b Backend) bool {
		node := r.owners[b.Addr].Node
		p, _ := v.Peer(node)
		return node != v.Self && outOfReach(p)
	}
	for _, b := range backends {
		if b.Weight == 0 && far(b) {
			out = append(out, b.Addr)
		}
	}
	if len(out) > 0 && !slices.ContainsFunc(backends, func(b Backend) bool { return b.Weight > 0 && !far(b) }) {
		return nil
	}
	return out
}
