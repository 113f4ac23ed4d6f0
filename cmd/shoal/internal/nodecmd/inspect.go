package nodecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

func nodeInspect(c *cli.Env) *cobra.Command {
	var people bool
	cmd := &cobra.Command{Use: "inspect NODE [NODE...]", Short: "Display detailed information on nodes", Args: cli.AtLeast(1),
		Example:           "  shoal node inspect node2\n  shoal node inspect self",
		ValidArgsFunction: c.Complete(c.NodeNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			nodes, err := nodesOrSelf(cmd.Context(), c, args)
			if err != nil {
				return err
			}
			if people {
				for i, n := range nodes {
					if i > 0 {
						fmt.Fprintln(c.Out)
					}
					if err := view.PrettyNode(c.Out, n); err != nil {
						return err
					}
				}
				return nil
			}
			js, err := convert.EachOrError(nodes, view.ToNodeJSON)
			if err != nil {
				return err
			}
			return output.Inspected(c, cmd, js, func(i int) (docker.Object, error) { return docker.NodeView(nodes[i]) })
		}}
	output.InspectFlags(c, cmd)
	cmd.Flags().BoolVar(&people, "pretty", false, "print the information in a human friendly format")
	return cmd
}
