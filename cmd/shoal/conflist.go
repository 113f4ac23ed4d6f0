package main

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cni"
)

// conflistTimeout bounds the wait for a leader.
const conflistTimeout = 15 * time.Second

func (c *cli) netConflist() *cobra.Command {
	return &cobra.Command{Use: "conflist NETWORK", Short: "Print a network's configuration for CNI", Args: exactly(1),
		Long: `Conflist prints the configuration with which podman, nerdctl and other container runtimes attach
containers to a network by CNI. Save it in the runtime's configuration directory on each node.`,
		Example:           "  shoal net conflist app > /etc/cni/net.d/app.conflist",
		ValidArgsFunction: c.complete(c.networkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, cancel := context.WithTimeout(cmd.Context(), conflistTimeout)
			defer cancel()
			node, err := c.api().Attacher(ctx)
			if err != nil {
				return err
			}
			network, err := node.Network(ctx, args[0])
			if err != nil {
				return err
			}
			socket := c.socket
			if socket == defaultSocket {
				socket = ""
			}
			b, err := cni.List(network.GetName(), socket)
			if err != nil {
				return err
			}
			_, err = c.out.Write(b)
			return err
		}}
}
