package servicecmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

func svcRebalance(c *cli.Env) *cobra.Command {
	var all, detach, quiet bool
	cmd := &cobra.Command{Use: "rebalance SERVICE [SERVICE...]", Short: "Spread the replicas of services over the available nodes again",
		Long: `Rebalance spreads a service's replicas evenly again. Replicas that moved away from a failed or
drained node don't return by themselves. Rebalance replaces as few replicas as needed, using
the service's update policy. A service with one replica moves if another node has at least
two tasks less, unless it has a named volume or writes to a bind mount.`,
		Example:           "  shoal svc rebalance web\n  shoal svc rebalance --all",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		Args: func(cmd *cobra.Command, args []string) error {
			if !all {
				return cli.AtLeast(1)(cmd, args)
			}
			if len(args) > 0 {
				return cli.UsageError(cmd, errors.New("--all rebalances every service: leave out the names, or the flag"))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, refs []string) (err error) {
			ctx := cmd.Context()
			if all {
				if refs, err = movable(ctx, c); err != nil {
					return err
				}
			}
			var begun []*shoalv1.Service
			for _, ref := range refs {
				resp, err := c.Control().UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: ref, Rebalance: true})
				if all && slices.Contains(notNow, connect.CodeOf(err)) {
					fmt.Fprintf(c.Err, "warning: %s\n", client.Message(err))
					continue
				}
				if err != nil {
					return err
				}
				s := resp.GetService()
				c.FoundService(ref, s)
				fmt.Fprintln(c.Out, s.GetSpec().GetName())
				for _, why := range s.GetWarnings() {
					fmt.Fprintf(c.Err, "note: %s\n", why)
				}
				if !all || len(s.GetWarnings()) == 0 {
					begun = append(begun, s)
				}
			}
			return converge.Replicas(ctx, c, begun, detach, quiet)
		}}
	cmd.Flags().BoolVarP(&all, "all", "a", false, "rebalance all replicated services, except those that can't be now, or whose only replica would have to stop first")
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

// notNow are the codes of the refusals that --all skips.
var notNow = []connect.Code{connect.CodeInvalidArgument, connect.CodeNotFound, connect.CodePermissionDenied}

// movable returns the names of the services that have replicas to place. The largest come first, so that single
// replicas fill the gaps that the others leave.
func movable(ctx context.Context, c *cli.Env) (names []string, _ error) {
	services, err := c.Services(ctx)
	if err != nil {
		return nil, err
	}
	slices.SortStableFunc(services, func(a, b *shoalv1.Service) int {
		return cmp.Compare(b.GetSpec().GetReplicas(), a.GetSpec().GetReplicas())
	})
	found := false
	for _, s := range services {
		sp := s.GetSpec()
		if cmp.Or(sp.GetMode(), spec.ModeReplicated) != spec.ModeReplicated || sp.GetReplicas() == 0 || len(sp.GetAttach())+len(sp.GetBackends()) > 0 {
			continue
		}
		found = true
		if v, err := api.ToService(s); err == nil && sp.GetReplicas() == 1 && v.Policy(false).Order == spec.StopFirst {
			fmt.Fprintf(c.Err, "note: no replica of %s moves: its only one would have to stop first, so it moves only if you name it\n", sp.GetName())
			continue
		}
		names = append(names, sp.GetName())
	}
	if !found {
		fmt.Fprintln(c.Err, "note: nothing moves, because no replicated service has replicas")
	}
	return names, nil
}
