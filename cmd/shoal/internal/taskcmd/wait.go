package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// waitCmd is docker wait.
func waitCmd(c *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "wait TASK [TASK...]", Short: "Wait until tasks stop, then print their exit statuses", Args: cli.AtLeast(1),
		Example:           "  shoal wait c1",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			var errs []error
			for _, ref := range args {
				t, err := c.Task(ctx, ref)
				if err != nil {
					errs = append(errs, c.PointTo(ctx, ref, err, "its tasks are REPLICAS"))
					continue
				}
				if t, err = awaitEnd(ctx, c, t); ctx.Err() != nil {
					return ctx.Err()
				}
				if err != nil {
					errs = append(errs, err)
					continue
				}
				if client.Lost(t) {
					errs = append(errs, fmt.Errorf("%w: try again when the node is back", mayRunOn(t)))
					continue
				}
				fmt.Fprintln(c.Out, t.GetStatus().GetExitCode())
			}
			return errors.Join(errs...)
		}}
}

// awaitEnd waits until a task has ended, and returns it as it is then.
func awaitEnd(ctx context.Context, c *cli.Env, t *shoalv1.Task) (*shoalv1.Task, error) {
	watch := c.API().Watch(&shoalv1.WatchRequest{Tasks: []string{t.Id}})
	defer watch.Close()
	for !client.Ended(t) {
		now, err := watch.Next(ctx)
		if client.IsRetryable(err) && sleep.For(ctx, 200*time.Millisecond) {
			continue // the managers will answer again
		}
		switch ts := now.GetTasks(); {
		case err != nil:
			return nil, err
		case len(ts) == 0:
			return nil, fmt.Errorf("task %s was removed before its exit status was known", t.Name)
		default:
			t = ts[0]
		}
	}
	return t, nil
}
