package networkcmd

import (
	"errors"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
)

func netConnect(c *cli.Env) *cobra.Command {
	req := &shoalv1.ConnectNetworkRequest{}
	cmd := &cobra.Command{Use: "connect NETWORK TASK|SERVICE", Short: "Connect a running task or service to a network", Args: cli.Exactly(2),
		Long: `Connect adds an interface to a running task, or to all tasks of a service. The tasks are not
restarted, and connections over their other networks continue.`,
		Example: "  shoal net connect backend web\n  shoal net connect --alias db --ip 10.9.0.20 backend c1",
		RunE: func(cmd *cobra.Command, args []string) error {
			nets, _, err := c.Networks(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			req.Network, req.Target = nets[0].Id, args[1]
			resp, err := c.Control().ConnectNetwork(cmd.Context(), req)
			if err != nil {
				return err
			}
			c.Found("task", args[1], resp.Task.GetId(), resp.Task.GetName())
			c.FoundService(args[1], resp.Service)
			defer c.Progress("Waiting for the nodes")()
			return unconfirmed(c.API().AwaitConnected(cmd.Context(), nets[0].Id, resp))
		}}
	cmd.Flags().StringSliceVar(&req.Aliases, "alias", nil, "add a network-scoped alias (repeatable)")
	cmd.Flags().StringSliceVar(&req.Addrs, "ip", nil, "address of the task on the network, or virtual IP of the service (default: a free one)")
	cmd.ValidArgsFunction = c.Complete(c.NetworkNames)
	return cmd
}

func netDisconnect(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "disconnect NETWORK TASK|SERVICE", Short: "Disconnect a running task or service from a network", Args: cli.Exactly(2),
		ValidArgsFunction: c.Complete(c.NetworkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			nets, _, err := c.Networks(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			resp, err := c.Control().DisconnectNetwork(cmd.Context(), &shoalv1.DisconnectNetworkRequest{Network: nets[0].Id, Target: args[1]})
			if err != nil {
				return err
			}
			c.Found("task", args[1], resp.Task.GetId(), resp.Task.GetName())
			c.FoundService(args[1], resp.Service)
			defer c.Progress("Waiting for the nodes")()
			return unconfirmed(c.API().AwaitDisconnected(cmd.Context(), nets[0].Id, resp))
		}}
	cmd.Flags().BoolP("force", "f", false, "accepted for compatibility with Docker")
	_ = cmd.Flags().MarkHidden("force")
	return cmd
}

// unconfirmed gives client.ErrUnconfirmed the exit status of a change that is still under way.
func unconfirmed(err error) error {
	if errors.Is(err, client.ErrUnconfirmed) {
		return cli.Pending("%v", err)
	}
	return err
}
