package networkcmd

import (
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
)

func netPrune(c *cli.Env) *cobra.Command {
	var force bool
	var filters []string
	cmd := &cobra.Command{Use: "prune", Short: "Remove all unused networks", Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			var want output.PruneFilter
			for _, f := range filters {
				if strings.HasPrefix(f, "label=") && strings.Count(f, "=") == 2 {
					f = strings.TrimSuffix(f, "=") // here, an empty value matches every value
				}
				if ok := want.Add(f); !ok {
					return cli.UsageError(cmd, fmt.Errorf("filter %q: use %s", f, output.PruneFilterForms))
				}
			}
			if !force {
				if !c.Confirm("This removes every network that no task, service or rollback needs. Go on?") {
					return errors.New("nothing was removed: answer y, or use --force")
				}
			}
			nets, _, err := c.Networks(cmd.Context())
			if err != nil {
				return err
			}
			kept, err := c.API().RollbackNetworks(cmd.Context())
			if err != nil {
				return err
			}
			var refused error // the user's own networks are removed all the same
			for _, n := range nets {
				if builtIn(n) || len(n.GetConfigs()) > 0 || !want.Selects(n.Labels) {
					continue
				}
				users, err := users(cmd.Context(), c, n.Id)
				if err != nil {
					return err
				}
				if users || kept[n.GetId()] {
					continue
				}
				_, err = c.Control().RemoveNetwork(cmd.Context(), &shoalv1.RemoveNetworkRequest{Ref: n.Id})
				switch connect.CodeOf(err) {
				case connect.CodeFailedPrecondition, connect.CodeNotFound:
					continue // someone else was quicker
				case connect.CodePermissionDenied:
					refused = err
					continue
				}
				if err != nil {
					return err
				}
				fmt.Fprintln(c.Out, n.Name)
			}
			return refused
		}}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "don't prompt for confirmation")
	cmd.Flags().StringArrayVar(&filters, "filter", nil, "only remove networks that match "+output.PruneFilterForms+" (repeatable)")
	return cmd
}

func netRm(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "rm NETWORK [NETWORK...]", Short: "Remove unused networks", Aliases: []string{"remove"}, Args: cli.AtLeast(1),
		ValidArgsFunction: c.Complete(c.NetworkNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ForEach(args, func(ref string) error {
				nets, _, err := c.Networks(cmd.Context(), ref)
				if err != nil {
					if was, wrong := c.API().RemoveWorkerConfig(cmd.Context(), ref); was {
						return wrong
					}
					return err
				}
				_, err = c.Control().RemoveNetwork(cmd.Context(), &shoalv1.RemoveNetworkRequest{Ref: nets[0].Id})
				return err
			})
		}}
	return cmd
}
