// Package solo has the rules for a node that is in no cluster and runs containers all the same, as Docker's clients
// expect. Such a node is the only member of a hidden cluster, so its containers take the same way as all others. That
// cluster listens on loopback only, has no services, and becomes a real one by init.
package solo

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// Serves reports whether a node on its own serves the call of service Control at a path.
func Serves(path string) bool { return calls.Of(path).Has(calls.Solo) }

// Place gives a node on its own the addresses for this start of its agent. It takes free ports, because a Docker
// swarm on the same machine has the usual ones.
func Place(ctx context.Context, id *identity.Identity) (err error) {
	loopback := netip.AddrFrom4([4]byte{127, 0, 0, 1})
	// Its containers get the MTU of the device with the default route, and reach the node at that address.
	outer := identity.Identity{ControlPort: id.ControlPort}
	if err := outer.SetAddrs(identity.AddrFlags{}); err != nil || !outer.Addr.Is4() {
		outer.Addr = netip.Addr{}
	}
	id.Solo, id.Addr, id.ListenAddr, id.DataPathAddr, id.Managers = true, loopback, netip.Addr{}, outer.Addr, nil
	if id.ControlPort, err = freePort(ctx, 0); err != nil {
		return err
	}
	if id.GossipPort, err = freePort(ctx, id.ControlPort); err != nil || id.Cluster.DataPathPort != 0 {
		return err
	}
	id.Cluster.DataPathPort, err = freePort(ctx, id.GossipPort)
	return err
}

// The ports that Place tries. They are below the ephemeral ports, so no connection takes one meanwhile.
const firstPort, lastPort = 23770, 24770

// freePort returns the first port after a given one that is free for TCP and UDP.
func freePort(ctx context.Context, after int) (int, error) {
	var lc net.ListenConfig
	for port := max(firstPort, after+1); port <= lastPort; port++ {
		addr := fmt.Sprintf("127.0.0.1:%d", port)
		tcp, err := lc.Listen(ctx, "tcp", addr)
		if err != nil {
			continue
		}
		_ = tcp.Close()
		if udp, err := lc.ListenPacket(ctx, "udp", addr); err == nil {
			return port, udp.Close()
		}
	}
	return 0, fmt.Errorf("no port from %d to %d is free on 127.0.0.1: check that lo is up", firstPort, lastPort)
}

// holdings returns the containers and networks that a node on its own has.
func holdings(ctx context.Context, own rpc.ControlClient) ([]*shoalv1.Task, []*shoalv1.Network, error) {
	tasks, err := own.ListTasks(ctx, &shoalv1.ListTasksRequest{All: true})
	nets, other := own.ListNetworks(ctx, &shoalv1.ListNetworksRequest{})
	if err = cmp.Or(err, other); err != nil {
		return nil, nil, errors.Join(errors.New("can't list this node's own containers"), err)
	}
	kept := slices.DeleteFunc(tasks.GetTasks(), func(t *shoalv1.Task) bool { return t.GetDesired() == spec.DesiredRemove })
	return kept, slices.DeleteFunc(nets.GetNetworks(), func(n *shoalv1.Network) bool {
		unused := isBridge(n) && len(kept) == 0
		return unused || slices.Contains([]string{spec.DefaultNetwork, spec.HostNetwork, spec.NoneNetwork}, n.GetName())
	}), nil
}

func isBridge(n *shoalv1.Network) bool {
	return spec.IsNodeBridge(n.GetName(), n.GetNode())
}

// Holds reports whether the node has containers or networks of its own.
func Holds(ctx context.Context, own rpc.ControlClient) (bool, error) {
	tasks, nets, err := holdings(ctx, own)
	return len(tasks)+len(slices.DeleteFunc(nets, isBridge)) > 0, err
}
