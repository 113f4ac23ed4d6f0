package nodecmd

import (
	"context"
	"fmt"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/images/imagecheck"
)

// warnOfImages names the images that services need, and that would leave the cluster with a drained node.
func warnOfImages(ctx context.Context, c *cli.Env, node string) {
	nodes, _, _ := c.Nodes(ctx) // doctor has the warnings, too
	warn(c, imagecheck.Stranded(imagecheck.Needs(ctx, c.Control()), nodes, node))
}

// lostImages returns the warnings about images that a node's removal takes from the cluster.
func lostImages(ctx context.Context, c *cli.Env, node *shoalv1.NodeInfo) []imagecheck.Warning {
	return imagecheck.Lost(imagecheck.Needs(ctx, c.Control()), node)
}

func warn(c *cli.Env, warnings []imagecheck.Warning) {
	for _, w := range warnings {
		fmt.Fprintln(c.Err, "warning:", w)
	}
}
