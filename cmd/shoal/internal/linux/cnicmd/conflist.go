// Package cnicmd implements 'shoal net conflist'.
package cnicmd

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/cni"
)

// conflistTimeout bounds the wait for a leader.
const conflistTimeout = 15 * time.Second

// New returns the command 'net conflist'.
func New(c *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "conflist NETWORK", Short: "Print a network's configuration for CNI", Args: cli.Exactly(1),
		Long: `Conflist prints the configuration with which podman, nerdctl and other container runtimes attach
containers to a network by CNI. Save it in the runtime's configuration directory on each node.`,
		Example:           "  shoal net conflist app > /etc/cni/net.d/app.conflist",
		ValidArgsFunction: c.Complete(c.NetworkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), conflistTimeout)
			defer cancel()
			node, err := c.API().Attacher(ctx)
			if err != nil {
				return err
			}
			network, err := node.Network(ctx, args[0])
			if err != nil {
				return err
			}
			socket := c.Socket
			if socket == cli.DefaultSocket {
				socket = ""
			}
			b, err := cni.List(network.GetName(), socket)
			if err != nil {
				return err
			}
			_, err = c.Data().Write(b)
			return err
		}}
}
