package servicecmd

import (
	"fmt"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logscmd"
)

// New returns the command 'svc'.
func New(c *cli.Env) *cobra.Command {
	return cli.Group("svc", "Manage services", []string{"service"}, svcCreate(c), svcUpdate(c), svcLs(c), c.Selecting(svcPs(c)),
		c.Selecting(svcInspect(c)), c.Selecting(svcScale(c)), svcStop(c), svcStart(c), svcHalt(c), svcResume(c), svcPromote(c), svcRollback(c),
		c.Selecting(svcRebalance(c)), svcRun(c), logscmd.OfService(c), c.Selecting(svcRm(c)))
}

func svcScale(c *cli.Env) *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "scale SERVICE=REPLICAS [SERVICE=REPLICAS...]", Short: "Scale services", Args: cli.AtLeast(1),
		Example:           "  shoal svc scale web=5\n  shoal svc scale web=0 db=1",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			type change struct {
				ref string
				n   int32
			}
			var changes []change
			for _, a := range args {
				ref, v, ok := strings.Cut(a, "=")
				n, err := strconv.ParseInt(v, 10, 32)
				if !ok || err != nil || ref == "" {
					return cli.UsageError(cmd, fmt.Errorf("%q: want SERVICE=REPLICAS, like web=5", a))
				}
				changes = append(changes, change{ref, int32(n)})
			}
			var scaled []*shoalv1.Service
			for _, ch := range changes {
				svc, err := c.API().UpdateService(cmd.Context(), &shoalv1.UpdateServiceRequest{Ref: ch.ref, Replicas: &ch.n})
				if err != nil {
					return err
				}
				c.FoundService(ch.ref, svc)
				fmt.Fprintf(c.Out, "%s scaled to %d\n", ch.ref, ch.n)
				converge.WarnOfChange(c, svc)
				if detach {
					converge.WarnOfLost(cmd.Context(), c, svc)
				}
				scaled = append(scaled, svc)
			}
			return converge.Replicas(cmd.Context(), c, scaled, detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

func svcRm(c *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "rm SERVICE [SERVICE...]", Short: "Remove services", Aliases: []string{"remove"}, Args: cli.AtLeast(1),
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			removal := c.API().Removal()
			defer func() { c.Warn(removal.Warnings(cmd.Context())) }()
			return c.ForEach(args, func(ref string) error {
				found, err := c.Services(cmd.Context(), ref)
				if err != nil {
					return err
				}
				if len(found[0].GetSpec().GetRoutes()) > 0 {
					defer converge.WarnOfDoors(cmd.Context(), c) // it may be an auth service
				}
				return removal.Remove(cmd.Context(), found[0])
			})
		}}
}
