package networkcmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

func netPrune(c *cli.Env) *cobra.Command {
	var force bool
	var filters []string
	cmd := &cobra.Command{Use: "prune", Short: "Remove all unused networks", Args: cli.Exactly(0),
		RunE: func(cmd *cobra.Command, _ []string) error {
			want := map[string]string{}
			for _, f := range filters {
				l, ok := strings.CutPrefix(f, "label=")
				if !ok {
					return cli.UsageError(cmd, fmt.Errorf("filter %q: want label=KEY or label=KEY=VALUE", f))
				}
				k, v, _ := strings.Cut(spec.Text(l), "=")
				want[k] = v
			}
			if !force {
				if !c.Confirm("This removes every network that no task and no service uses. Go on?") {
					return errors.New("nothing was removed: answer y, or use --force")
				}
			}
			nets, _, err := c.Networks(cmd.Context())
			if err != nil {
				return err
			}
			var refused error // the user's own networks are removed all the same
			for _, n := range nets {
				if builtIn(n) || len(n.GetConfigs()) > 0 || slices.ContainsFunc(slices.Collect(maps.Keys(want)), func(k string) bool {
					have, ok := n.Labels[k]
					return !ok || (want[k] != "" && have != want[k])
				}) {
					continue
				}
				users, err := users(cmd.Context(), c, n.Id)
				if err != nil {
					return err
				}
				if users {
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
	cmd.Flags().StringArrayVar(&filters, "filter", nil, "only remove networks with a label, label=KEY[=VALUE] (repeatable)")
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
