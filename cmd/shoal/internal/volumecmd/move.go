package volumecmd

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
)

func volumeMove(c *cli.Env) *cobra.Command {
	req := &shoalv1.MoveVolumeRequest{}
	var detach, quiet bool
	cmd := &cobra.Command{Use: "move VOLUME NODE", Short: "Move a volume and its replica to another node", Args: cobra.ArbitraryArgs,
		Long: `Move copies a volume to another node while its replica runs. Then it stops the replica,
copies and verifies the last changes, and starts the replica there. The replica's other
volumes move with it. The old copy is removed when the replica runs.

If anything fails before that, the replica goes on with the old copy. The managers carry
the move out, so it continues if you interrupt this command.`,
		Example: "  shoal volume move pg node3\n  shoal volume move --cancel pg",
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) != 1 {
				return nil, cobra.ShellCompDirectiveNoFileComp
			}
			return c.Complete(c.NodeNames)(cmd, nil, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			want := 2
			if req.Cancel {
				want = 1
			}
			if len(args) != want || req.Cancel && req.From != "" {
				return cli.UsageError(cmd, errors.New("name a volume and the node to move it to, or only a volume with --cancel"))
			}
			if req.Name = args[0]; !req.Cancel {
				req.To = args[1]
			}
			move, err := c.API().MoveVolume(cmd.Context(), req)
			if err != nil {
				return err
			}
			c.Found("node", req.From, move.GetFrom(), move.GetFromName())
			c.Found("node", req.To, move.GetTo(), move.GetToName())
			if !detach && !req.Cancel {
				view := converge.NewMoveView(c, quiet)
				if err := view.End(c.API().AwaitMove(cmd.Context(), move, view.Show)); err != nil {
					return err
				}
			}
			fmt.Fprintln(c.Out, req.Name)
			return nil
		}}
	f := cmd.Flags()
	f.StringVar(&req.From, "from", "", "node whose copy moves, if several are in use")
	f.BoolVar(&req.Cancel, "cancel", false, "end the volume's move, and keep the volume where it is")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the move")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	_ = cmd.RegisterFlagCompletionFunc("from", c.Complete(c.NodeNames))
	return cmd
}
