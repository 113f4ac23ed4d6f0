package servicecmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
)

func svcRollback(c *cli.Env) *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "rollback SERVICE", Short: "Revert a service to its previous specification", Args: cli.Exactly(1),
		Long: `Rollback restores the specification that a service had before its last change. It undoes an
unfinished update, and keeps what was scaled or labeled since that began. During a canary,
it stops the canary's replicas instead, and leaves the old replicas as they are.`,
		Example:           "  shoal svc rollback web\n  shoal svc rollback -d web",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			return revert(cmd.Context(), c, args[0], detach, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}

func revert(ctx context.Context, c *cli.Env, ref string, detach, quiet bool) error {
	resp, err := c.Control().UpdateService(ctx, &shoalv1.UpdateServiceRequest{Ref: ref, Rollback: true})
	if err != nil {
		return err
	}
	c.FoundService(ref, resp.Service)
	fmt.Fprintln(c.Out, resp.Service.GetSpec().GetName())
	converge.WarnOfChange(c, resp.GetService())
	if detach {
		return nil
	}
	return converge.Service(ctx, c, resp.Service, quiet)
}
