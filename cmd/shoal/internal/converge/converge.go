package converge

import (
	"context"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
)

// Replicas waits for one scaled or rebalanced service after the other, unless detach is set.
func Replicas(ctx context.Context, c *cli.Env, ss []*shoalv1.Service, detach, quiet bool) error {
	if detach {
		return nil
	}
	for _, s := range ss {
		wait := func(show func(client.Convergence)) error { return c.API().ConvergeReplicas(ctx, s, show) }
		if err := follow(ctx, c, s, quiet, wait); err != nil {
			return err
		}
	}
	return nil
}

// Service waits until a service is up, shows the progress, and says what is in the way if it takes long. See
// [client.Client.Converge].
func Service(ctx context.Context, c *cli.Env, s *shoalv1.Service, quiet bool) error {
	return follow(ctx, c, s, quiet, func(show func(client.Convergence)) error { return c.API().Converge(ctx, s, show) })
}

// Run waits for the result of the run that a job has just begun.
func Run(ctx context.Context, c *cli.Env, s *shoalv1.Service, quiet bool) error {
	return follow(ctx, c, s, quiet, func(show func(client.Convergence)) error { return c.API().ConvergeRun(ctx, s, show) })
}

// WarnOfChange prints what the managers have said of a service's change.
func WarnOfChange(c *cli.Env, changed *shoalv1.Service) {
	for _, text := range changed.GetWarnings() {
		fmt.Fprintf(c.Err, "warning: %s\n", text)
	}
}

// WarnOfLost warns of the replicas of a service that may run on, on nodes that are down. It is for commands that don't
// wait.
func WarnOfLost(ctx context.Context, c *cli.Env, s *shoalv1.Service) {
	tasks, _ := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: s.GetId(), All: true}) // svc ps shows them, too
	c.Warn(c.API().Unconfirmed(ctx, slices.DeleteFunc(tasks, func(t *shoalv1.Task) bool { return !client.Lost(t) })))
}

// WarnOfAutoRebalance says that --auto-rebalance doesn't move a service's only replica.
func WarnOfAutoRebalance(c *cli.Env, sp *shoalv1.ServiceSpec) {
	if sp.GetAutoRebalance() && sp.GetReplicas() == 1 {
		fmt.Fprintf(c.Err, "note: --auto-rebalance doesn't move the only replica of %s; 'shoal svc rebalance' can\n", sp.GetName())
	}
}

// Canary is Service for a service's canary. See [client.NewCanaryTracker] for verdict.
func Canary(ctx context.Context, c *cli.Env, s *shoalv1.Service, verdict, quiet bool) error {
	return follow(ctx, c, s, quiet, func(show func(client.Convergence)) error {
		return c.API().ConvergeCanary(ctx, s, verdict, show)
	})
}

// follow shows the progress of a wait. The managers have stored the change by then, so any error says that it is pending.
func follow(ctx context.Context, c *cli.Env, s *shoalv1.Service, quiet bool,
	wait func(show func(client.Convergence)) error,
) error {
	tty := c.ErrIsTerminal() && !quiet
	last, said := "", ""
	var pulls Pulls
	open := false // a terminal's line is written over until it is done
	err := wait(func(now client.Convergence) {
		switch {
		case (now.Done || now.Verdict != "") && tty:
			c.Overwrite(now.Line + "\n")
			open = false
		case quiet:
		case now.Done:
			fmt.Fprintln(c.Err, now.Line)
		case now.Away != nil:
			if msg := client.Message(now.Away); last != msg {
				last = msg
				fmt.Fprintf(c.Err, "%s: %s: waiting\n", s.GetSpec().GetName(), last)
			}
		default:
			show := now.Line
			// A reason, whole, has lines of its own on a terminal.
			if tty && now.Reason != "" && now.Reason != said {
				c.Overwrite(now.Reason + "\n")
				said, last = now.Reason, ""
			} else if !tty && now.Reason != "" {
				show += " (" + now.Reason + ")"
			}
			repeated := pulls.Repeats("", now, time.Now())
			if show == last || repeated && !tty {
				return
			}
			if last = show; tty {
				c.Overwrite(cli.Clip(show, 79))
				open = true
			} else {
				fmt.Fprintln(c.Err, show)
			}
		}
		c.Warn(now.Faults)
	})
	if open {
		fmt.Fprintln(c.Err)
	}
	if err != nil {
		return cli.PendingError{Err: err}
	}
	WarnOfNotes(ctx, c, s)
	WarnOfFindings(ctx, c, s)
	ServiceRoutes(ctx, c, quiet, s)
	return nil
}
