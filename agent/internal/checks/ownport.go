package checks

import (
	"context"
	"fmt"
	"net/http"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/shoalnet/shoal/gossip"
	"github.com/shoalnet/shoal/internal/node/doctor"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// knockers is how many nodes doctor asks to connect to a manager.
const knockers = 3

// OwnPort checks on a manager that other nodes can connect to its control port.
type OwnPort struct {
	Gossip func() *gossip.Snapshot
	Nodes  *http.Client // calls nodes by their IDs
}

// Check reports an error if all nodes that answer find the port closed.
func (x OwnPort) Check(ctx context.Context, n *doctor.Node, r *doctor.Report) {
	if n.Self.Role != spec.RoleManager || spec.InMesh(n.Self.Addr) {
		return
	}
	var asked []spec.Peer
	for _, m := range x.Gossip().Members {
		if m.Peer.ID != n.Self.NodeID && m.Liveness == spec.PeerAlive && len(asked) < knockers {
			asked = append(asked, m.Peer)
		}
	}
	at := netip.AddrPortFrom(n.Self.Addr, uint16(n.Self.ControlPort))
	var mu sync.Mutex
	var wg sync.WaitGroup
	var failed []string
	open := false
	for _, p := range asked {
		wg.Go(func() {
			closed, err := peer.Knock(ctx, x.Nodes, p.ID, at)
			mu.Lock()
			defer mu.Unlock()
			if closed {
				failed = append(failed, n.Assignment().NodeName(p.ID))
			}
			open = open || err == nil && !closed
		})
	}
	wg.Wait()
	if open || len(failed) == 0 {
		return
	}
	slices.Sort(failed)
	r.Add("managers", doctor.Error(
		fmt.Sprintf("%s can't connect to %d/tcp of this manager at %s: a firewall probably drops it",
			strings.Join(failed, ", "), at.Port(), at.Addr()),
		fmt.Sprintf("open %d/tcp only to the nodes' addresses, in the firewalls of this node and of the network", at.Port())))
}
