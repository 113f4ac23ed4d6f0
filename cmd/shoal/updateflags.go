package main

import (
	"cmp"
	"context"
	"fmt"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func (c *cli) svcRollback() *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "rollback SERVICE", Short: "Revert a service to its previous specification", Args: exactly(1),
		Example:           "  shoal svc rollback web\n  shoal svc rollback -d web",
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.rollback(cmd.Context(), args[0], detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

func (c *cli) rollback(ctx context.Context, ref string, detach, quiet bool) error {
	resp, err := c.control().UpdateService(ctx, connect.NewRequest(&shoalv1.UpdateServiceRequest{Ref: ref, Rollback: true}))
	if err != nil {
		return err
	}
	fmt.Fprintln(c.out, resp.Msg.Service.GetSpec().GetName())
	if detach {
		return nil
	}
	return c.converge(ctx, resp.Msg.Service, quiet)
}

func (c *cli) svcRebalance() *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "rebalance SERVICE [SERVICE...]", Short: "Spread a service's replicas over the available nodes again", Args: atLeast(1),
		Long: `Rebalance spreads a service's replicas evenly again. Replicas that moved away from a failed or
drained node don't return by themselves. Rebalance replaces as few replicas as needed, using
the service's update policy.`,
		Example:           "  shoal svc rebalance web",
		ValidArgsFunction: c.complete(c.serviceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			var begun []*shoalv1.Service
			for _, ref := range args {
				resp, err := c.control().UpdateService(ctx, connect.NewRequest(&shoalv1.UpdateServiceRequest{Ref: ref, Rebalance: true}))
				if err != nil {
					return err
				}
				fmt.Fprintln(c.out, resp.Msg.Service.GetSpec().GetName())
				begun = append(begun, resp.Msg.Service)
			}
			return c.convergeAll(ctx, begun, detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

// updateLine says how far an update is, and why not further; empty: there is nothing
// to say.
func updateLine(s *shoalv1.Service) string {
	u := s.GetUpdateStatus()
	switch u.GetState() {
	case "", spec.UpdateCompleted, spec.RollbackCompleted:
		return ""
	}
	done := max(0, s.GetDesired()-s.GetStale())
	return fmt.Sprintf("%s: %s, %d of %d replicas are new: %s", s.GetSpec().GetName(), u.GetState(), done, s.GetDesired(), cmp.Or(u.GetMessage(), "-"))
}
