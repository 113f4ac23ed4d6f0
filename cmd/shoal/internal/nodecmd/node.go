package nodecmd

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/taskcmd"
	"github.com/shoalnet/shoal/spec"
)

// New returns the command 'node'.
func New(c *cli.Env) *cobra.Command {
	return cli.Group("node", "Manage the cluster's nodes", nil, nodeLs(c), nodePs(c), nodeInspect(c), nodeUpdate(c), nodeRole(c, "promote", spec.RoleManager), nodeRole(c, "demote", spec.RoleWorker), nodeRm(c))
}

// nodesOrSelf is nodes, of which "self" is the one that this runs on.
func nodesOrSelf(ctx context.Context, c *cli.Env, refs []string) ([]*shoalv1.NodeInfo, error) {
	refs = slices.Clone(refs)
	for i, r := range refs {
		if r == "self" {
			id, err := c.Self(ctx)
			if err != nil {
				return nil, err
			}
			refs[i] = id
		}
	}
	nodes, _, err := c.Nodes(ctx, refs...)
	return nodes, err
}

// nodePs lists tasks by their node.
func nodePs(c *cli.Env) *cobra.Command {
	l := taskcmd.NewListing(c)
	cmd := &cobra.Command{Use: "ps [NODE...]", Short: "List tasks running on nodes (default: this one)", Args: cobra.ArbitraryArgs,
		Example:           "  shoal node ps\n  shoal node ps --filter desired-state=running node2 node3",
		ValidArgsFunction: c.Complete(c.NodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) == 0 {
				args = []string{"self"}
			}
			nodes, err := nodesOrSelf(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			var tasks []*shoalv1.Task
			for _, n := range nodes {
				ts, err := c.Tasks(cmd.Context(), &shoalv1.ListTasksRequest{Node: n.Id, All: true})
				if err != nil {
					return err
				}
				for _, t := range ts {
					if !slices.ContainsFunc(tasks, func(o *shoalv1.Task) bool { return o.Id == t.Id }) {
						tasks = append(tasks, t)
					}
				}
			}
			return l.Show(cmd, tasks)
		}}
	cmd.Flags().BoolVar(&l.NoResolve, "no-resolve", false, "don't map IDs to names in output")
	l.AddFlags(c, cmd)
	return cmd
}

func nodeRm(c *cli.Env) *cobra.Command {
	var force bool
	cmd := &cobra.Command{Use: "rm NODE [NODE...]", Short: "Remove nodes from the cluster", Aliases: []string{"remove"}, Args: cli.AtLeast(1),
		Long: `Rm removes a permanently failed node from the cluster, and frees the addresses of its tasks.
On a node that still works, drain it and run 'shoal leave' instead.`,
		ValidArgsFunction: c.Complete(c.NodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			for _, a := range args {
				nodes, _, err := c.Nodes(cmd.Context(), a)
				if err != nil {
					return err
				}
				lost := lostImages(cmd.Context(), c, nodes[0])
				warning, err := dataOn(cmd.Context(), c, nodes[0])
				if err != nil {
					return err
				}
				if _, err := c.Control().RemoveNode(cmd.Context(), &shoalv1.RemoveNodeRequest{Ref: nodes[0].Id, Force: force}); err != nil {
					return err
				}
				if warning != "" {
					fmt.Fprintf(c.Err, "warning: %s\n", warning)
				}
				warn(c, lost)
				fmt.Fprintln(c.Out, a)
			}
			converge.WarnOfDoors(cmd.Context(), c)
			return nil
		}}
	cmd.Flags().BoolVarP(&force, "force", "f", false, "remove a node even if it is not down, or if a service then starts without its data")
	return cmd
}
