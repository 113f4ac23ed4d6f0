package stackcmd

import (
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/stack"
)

func stackRollback(c *cli.Env) *cobra.Command {
	var o stack.DeployOptions
	var dry, quiet bool
	cmd := &cobra.Command{Use: "rollback [flags] STACK", Short: "Undo the last deploy of a stack", Args: cli.Exactly(1),
		Long: `Rollback returns the services, routes, secrets and configs that the last deploy changed to what
they were before. It removes the services that the deploy added, and creates those that it pruned.
It needs no files, and removes no volume. A second rollback undoes the first, unless the first has
failed: then it tries again. The exit status is 0 only if the restored services run.`,
		Example:           "  shoal stack rollback --dry-run shop\n  shoal stack rollback shop",
		ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Timeout < 0 {
				return cli.UsageError(cmd, fmt.Errorf("--timeout %s is negative: use a duration like 5m", o.Timeout))
			}
			plan, until, err := stack.NewRollback(cmd.Context(), c.API(), args[0])
			if err != nil {
				return err
			}
			for _, w := range plan.Warnings {
				fmt.Fprintln(c.Err, "warning:", w)
			}
			if !quiet {
				fmt.Fprintf(c.Err, "The rollback returns stack %s to its state before %s\n", args[0], until.Format(time.RFC3339))
			}
			if dry {
				return showPlan(c, plan.Changes)
			}
			return deploy(cmd.Context(), c, plan, o, quiet)
		}}
	f := cmd.Flags()
	f.BoolVar(&dry, "dry-run", false, "show the changes without making them")
	f.BoolVarP(&o.Detach, "detach", "d", false, "exit after the last change instead of waiting for the services to converge (conditions in depends_on are still waited for)")
	f.DurationVar(&o.Timeout, "timeout", 0, "how long to wait for each service (default: until it has made no progress for 2m)")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	c.OutputFlag(cmd, "json")
	return cmd
}
