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
	var to int32
	cmd := &cobra.Command{Use: "rollback [flags] STACK", Short: "Return a stack to an earlier deploy", Args: cli.Exactly(1),
		Long: `Rollback undoes the last deploy, and those before it that didn't run well. With --to, the whole
stack returns to a deploy of 'shoal stack history'. It needs no files, and removes no volume.
A rollback that has failed is tried again by the next. The exit status is 0 only if the restored
services run.`,
		Example:           "  shoal stack rollback --dry-run shop\n  shoal stack rollback shop\n  shoal stack rollback --to 7 shop",
		ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.Timeout < 0 {
				return cli.UsageError(cmd, fmt.Errorf("--timeout %s is negative: use a duration like 5m", o.Timeout))
			}
			if cmd.Flags().Changed("to") && to < 1 {
				return cli.UsageError(cmd, fmt.Errorf("--to %d: use a number of 'shoal stack history'", to))
			}
			plan, target, err := stack.NewRollback(cmd.Context(), c.API(), args[0], to)
			if err != nil {
				return err
			}
			for _, w := range plan.Warnings {
				fmt.Fprintln(c.Err, "warning:", w)
			}
			if !quiet {
				fmt.Fprintf(c.Err, "The rollback returns stack %s to deploy %d of %s (%s)\n", args[0], target.GetNumber(),
					time.UnixMilli(target.GetBeganMs()).Format(time.RFC3339), outcomeOf(target))
			}
			if dry {
				return showPlan(c, plan.Changes)
			}
			return deploy(cmd.Context(), c, plan, o, quiet)
		}}
	f := cmd.Flags()
	f.Int32Var(&to, "to", 0, "number of the deploy to return to (default: the last one that ran well)")
	f.BoolVar(&dry, "dry-run", false, "show the changes without making them")
	f.BoolVarP(&o.Detach, "detach", "d", false, "exit after the last change instead of waiting for the services to converge (conditions in depends_on are still waited for)")
	f.DurationVar(&o.Timeout, "timeout", 0, "how long to wait for each service (default: until it has made no progress for 2m)")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	c.OutputFlag(cmd, "json")
	return cmd
}
