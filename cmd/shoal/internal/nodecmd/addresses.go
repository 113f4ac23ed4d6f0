package nodecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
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
