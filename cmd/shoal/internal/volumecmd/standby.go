package volumecmd

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

func volumeUpdate(c *cli.Env) *cobra.Command {
	var standby, failover string
	var detach bool
	cmd := &cobra.Command{
		Use: "update VOLUME", Short: "Keep a standby copy of a volume on another node", Args: cli.Exactly(1),
		Long: `Update changes the standby of a volume that a service writes to, and waits for its first copy.

The copy is of one moment, as after a power failure, and has all volumes of the replica.
A stack file has the same settings under the volume's x-shoal.`,
		Example: "  shoal volume update --standby 1m pg\n  shoal volume update --failover auto pg",
		RunE: func(cmd *cobra.Command, args []string) error {
			if standby+failover == "" {
				return cli.UsageError(cmd, cli.ErrNoChange)
			}
			every, wrongAge := spec.ParseStandby(cmp.Or(standby, "off"))
			auto, wrongMode := spec.ParseFailover(cmp.Or(failover, spec.FailoverManual))
			if err := cmp.Or(wrongAge, wrongMode); err != nil {
				return cli.UsageError(cmd, err)
			}
			err := changeSettings(cmd.Context(), c, args[0], detach, func(v *spec.VolumeSettings) {
				if standby != "" {
					v.Standby, v.AutoFailover = every, v.AutoFailover && every > 0
				}
				if failover != "" {
					v.AutoFailover = auto
				}
			})
			if err == nil && standby != "" && !detach {
				view := converge.NewMoveView(c, false)
				err = view.End(c.API().AwaitStandby(cmd.Context(), args[0], every > 0, view.Show))
			}
			if err == nil {
				fmt.Fprintln(c.Out, args[0])
			}
			return err
		},
	}
	f := cmd.Flags()
	f.StringVar(&standby, "standby", "", "how old the copy may get, from 10s, like 1m; off removes it")
	f.StringVar(&failover, "failover", "", "manual, or auto: start on the standby when the node is down, which gives up the last writes")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the first copy")
	return cmd
}

func volumeFailover(c *cli.Env) *cobra.Command {
	var from string
	var force, detach, quiet bool
	cmd := &cobra.Command{
		Use: "failover VOLUME", Short: "Start a volume's replica on its standby", Args: cli.Exactly(1),
		Long: `Failover starts the replica on the standby of its volumes. What it has written since that
copy is lost, unless its node still answers. The command says how much that is, and asks.

The replica no longer runs on the old node, which keeps its copy until you remove it.`,
		Example: "  shoal volume failover pg",
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			sb, err := c.API().BestStandby(ctx, args[0], from)
			if err != nil {
				return err
			}
			loss := lossOf(sb)
			if !force && !c.Confirm(output.Capital(loss)+". Start on it?") {
				return errors.New(loss + ". Nothing was changed: answer y at a terminal, or use --force")
			}
			if force {
				fmt.Fprintf(c.Err, "note: %s\n", loss)
			}
			move, err := c.API().MoveVolume(ctx, &shoalv1.MoveVolumeRequest{Name: args[0], Failover: sb.GetId()})
			if err == nil && !detach {
				view := converge.NewMoveView(c, quiet)
				err = view.End(c.API().AwaitMove(ctx, move, view.Show))
			}
			if err == nil {
				fmt.Fprintln(c.Out, args[0])
			}
			return err
		},
	}
	f := cmd.Flags()
	f.BoolVarP(&force, "force", "f", false, "don't ask before giving up the last writes")
	f.StringVar(&from, "from", "", "node whose copy is given up, if several have a standby")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the replica")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	_ = cmd.RegisterFlagCompletionFunc("from", c.Complete(c.NodeNames))
	return cmd
}

// lossOf says what a failover to a standby gives up.
func lossOf(sb *shoalv1.Standby) string {
	age := client.StandbyAge(sb)
	text := fmt.Sprintf("the standby of %s on %s is %s old, so what was written after %s is lost", strings.Join(sb.GetVolumes(), ", "),
		sb.GetToName(), age.Round(time.Second), time.Now().Add(-age).Format(time.DateTime+" MST"))
	if sb.GetFromAway() == "" && sb.GetEveryMs() > 0 && !sb.GetReport().GetRefused() {
		text += ", unless " + sb.GetFromName() + " still sends it"
	}
	return text
}
