package nodecmd

import (
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// awaitAddresses waits until other nodes hold the floating addresses of a drained node.
func awaitAddresses(ctx context.Context, c *cli.Env, node string) error {
	all, err := c.API().Addresses(ctx)
	if err != nil {
		return err
	}
	for _, a := range all {
		if !slices.Contains(a.GetStatus().GetHolders(), node) {
			continue
		}
		if _, err := c.API().AwaitAddress(ctx, a.GetId(), ""); err != nil {
			return fmt.Errorf("node %s is drained, but %s", node, client.Message(err))
		}
	}
	return nil
}

// clientsWait bounds the wait for the clients that a drained node's proxy still has at floating addresses.
const clientsWait = 15 * time.Second

// awaitClients waits until the clients of a node's proxy have moved with the floating addresses. Streams stay.
func awaitClients(ctx context.Context, c *cli.Env, n *shoalv1.NodeInfo) error {
	ctx, cancel := context.WithTimeout(ctx, clientsWait)
	defer cancel()
	for left := uint32(0); n.GetStatus() == spec.NodeReady; {
		resp, err := c.Node().RouteStats(rpc.OnNode(ctx, n.GetId()), &shoalv1.RouteStatsRequest{Service: "none"})
		if err == nil {
			left = resp.GetLeaving()
		}
		if left == 0 {
			return nil // also if the node can't tell
		}
		if !sleep.For(ctx, 100*time.Millisecond) {
			return cli.Pending("node %s is empty, but its proxy still has open requests on %d connections: repeat the command "+
				"before you switch it off", n.GetName(), left)
		}
	}
	return nil
}
