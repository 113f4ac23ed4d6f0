package servicecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
)

func svcRollback(c *cli.Env) *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "rollback SERVICE", Short: "Revert a service to its previous specification", Args: cli.Exactly(1),
		Long: `Rollback restores the specification that a service had before its last change. During a canary,
it stops the canary's replicas instead, and leaves the old replicas as they are.`,
		Example:           "  shoal svc rollback web\n  shoal svc rollback -d web",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return revert(cmd.Context(), c, args[0], detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

func revert(ctx context.Context, c *cli.Env, ref string, detach, quiet bool) error {
	resp, err := c.Control().UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: ref, Rollback: true})
	if err != nil {
		return err
	}
	c.FoundService(ref, resp.Service)
	fmt.Fprintln(c.Out, resp.Service.GetSpec().GetName())
	converge.WarnOfChange(c, resp.GetService())
	if detach {
		return nil
	}
	return converge.Service(ctx, c, resp.Service, quiet)
}

func svcRebalance(c *cli.Env) *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "rebalance SERVICE [SERVICE...]", Short: "Spread a service's replicas over the available nodes again", Args: cli.AtLeast(1),
		Long: `Rebalance spreads a service's replicas evenly again. Replicas that moved away from a failed or
drained node don't return by themselves. Rebalance replaces as few replicas as needed, using
the service's update policy.`,
		Example:           "  shoal svc rebalance web",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			var begun []*shoalv1.Service
			for _, ref := range args {
				resp, err := c.Control().UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: ref, Rebalance: true})
				if err != nil {
					return err
				}
				c.FoundService(ref, resp.Service)
				fmt.Fprintln(c.Out, resp.Service.GetSpec().GetName())
				begun = append(begun, resp.Service)
			}
			return converge.Services(ctx, c, begun, detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}
