package servicecmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

func svcUpdate(c *cli.Env) *cobra.Command {
	var flags *serviceflags.Flags
	var detach, quiet, rollback bool
	var asCanary canaryFlags
	cmd := &cobra.Command{Use: "update SERVICE [-- COMMAND [ARG...]]", Short: "Update a service", Args: cli.AtLeast(1),
		Long: `Update changes a running service. Networks, published ports, labels and the number of
replicas change without a restart. Other changes, such as the image, command or
environment, replace the replicas one after the other. Each new replica starts before the
old one stops (--update-order, --update-parallelism).

If a new replica fails or finds no node within --update-monitor, or crashes within
--update-delay, the update pauses and the remaining old replicas keep running
(--update-failure-action). Another update resumes it; --rollback or 'shoal svc rollback'
reverts it.

With --canary, the new version starts beside the old one, and gets a share of the traffic.
'shoal svc promote' then finishes the update, and 'shoal svc rollback' ends it. With
--canary-auto, Shoal decides that itself, and the command waits for the result.`,
		Example: `  shoal svc update --publish-add 8443:443 --publish-rm 8080 web
  shoal svc update --network-add name=backend,alias=www web
  shoal svc update --env-add LEVEL=debug web
  shoal svc update --update-failure-action rollback --image nginx:1.27 web
  shoal svc update --canary 10% --canary-auto 5m --image nginx:1.27 web
  shoal svc update --update-order stop-first --env-add V=2 db    # for a program that can't run twice
  shoal svc update --force web                                   # restart the replicas, and spread them again
  shoal svc update web -- nginx -c /etc/nginx/new.conf -g 'daemon off;'`,
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx, f := cmd.Context(), cmd.Flags()
			if rollback {
				given := len(args) > 1
				f.Visit(func(x *pflag.Flag) {
					given = given || cmd.InheritedFlags().Lookup(x.Name) == nil && !slices.Contains([]string{"rollback", "detach", "quiet"}, x.Name)
				})
				if given {
					return cli.UsageError(cmd, fmt.Errorf("other flags may not be combined with --rollback"))
				}
				return revert(ctx, c, args[0], detach, quiet)
			}
			if err := flags.Check(); err != nil {
				return cli.UsageError(cmd, err)
			}
			canary, err := asCanary.request(f)
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			svcs, err := c.Services(ctx, args[0])
			if err != nil {
				return err
			}
			edit := client.EditService(svcs[0])
			if canary != nil {
				edit = client.EditCanary(svcs[0])
			}
			changed, err := flags.Update(ctx, edit, args[1:])
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			sp := edit.Spec
			if len(sp.Networks) == 0 {
				return fmt.Errorf("service %s would be on no network: add another with --network-add", sp.Name)
			}
			req := edit.Request()
			if canary != nil {
				req = edit.CanaryRequest(*canary)
			} else if !changed {
				return cli.UsageError(cmd, cli.ErrNoChange)
			}
			updated, err := c.API().UpdateService(ctx, req)
			if err != nil {
				return err
			}
			fmt.Fprintln(c.Out, sp.Name)
			converge.WarnOfChange(c, updated)
			if f.Changed("auto-rebalance") {
				converge.WarnOfAutoRebalance(c, sp)
			}
			if updated.GetUpdateStatus().GetState() == spec.Updating && sp.Update.GetOrder() != spec.StopFirst &&
				slices.ContainsFunc(sp.Ports, func(p *shoalv1.Port) bool { return p.Mode == spec.PortHost }) {
				fmt.Fprintf(c.Err, "shoal: service %s publishes ports with mode=host: if the port is free on no other node, a replica is stopped before its replacement starts\n", sp.Name)
			}
			if detach {
				return nil
			}
			if canary != nil {
				return converge.Canary(ctx, c, updated, canary.Auto != nil, quiet)
			}
			if api.ToRuns(updated.GetRuns()).Newest().Revision == updated.GetVersion() {
				return converge.Run(ctx, c, updated, quiet) // --force has begun it
			}
			return converge.Service(ctx, c, updated, quiet)
		}}
	f := cmd.Flags()
	f.BoolVar(&rollback, "rollback", false, "rollback to the previous specification")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	asCanary.declare(f)
	flags = serviceflags.Add(cmd, serviceflags.Update, c.API)
	return cmd
}
