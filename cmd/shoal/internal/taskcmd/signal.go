package taskcmd

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// livingTask finds a task to act on where it runs. Of one that does not, the error ends
// with what to do instead, a text with its NAME.
func livingTask(ctx context.Context, c *cli.Env, ref, instead string) (*shoalv1.Task, error) {
	t, err := c.RunningTask(ctx, ref)
	if err != nil {
		return nil, c.PointTo(ctx, ref, err, "its tasks are REPLICAS")
	}
	if client.Lost(t) {
		return nil, fmt.Errorf("%w: try again when the node is back", mayRunOn(t))
	}
	if t.Node == "" || client.Ended(t) {
		return nil, fmt.Errorf("task %s is not running: it is %s%s", t.Name, t.GetStatus().GetState(), strings.ReplaceAll(instead, "NAME", t.Name))
	}
	return t, nil
}

// mayRunOn returns the error about a task that is lost.
func mayRunOn(t *shoalv1.Task) error {
	return fmt.Errorf("task %s is lost: %s, and has not confirmed its end, so it may still run there", t.GetName(), client.Reason(t))
}

func killCmd(c *cli.Env) *cobra.Command {
	var sig string
	cmd := &cobra.Command{Use: "kill [flags] TASK [TASK...]", Short: "Send a signal to tasks", Args: cli.AtLeast(1),
		Long: `Kill sends a signal, SIGKILL by default, to tasks on any node. A replica that exits because
of it is replaced.`,
		Example:           "  shoal kill c1\n  shoal kill -s HUP web.1",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			return c.ForEach(args, func(ref string) error {
				t, err := livingTask(ctx, c, ref, "")
				if err != nil {
					return err
				}
				_, err = c.Node().Kill(rpc.OnNode(ctx, t.Node), &shoalv1.KillRequest{Task: t.Id, Signal: sig})
				return err
			})
		}}
	cmd.Flags().StringVarP(&sig, "signal", "s", "KILL", "signal: a name, such as HUP, or a number")
	_ = cmd.RegisterFlagCompletionFunc("signal", signalNames)
	return cmd
}

func attachCmd(c *cli.Env) *cobra.Command {
	var noStdin bool
	proxy := true
	cmd := &cobra.Command{Use: "attach [flags] TASK", Short: "Attach to a running task's input, output and signals", Args: cli.Exactly(1),
		Long: `Attach shows a task's new output, and forwards signals. It also forwards standard input if
the task was created with -i. When the task ends, attach returns its exit status. With
--sig-proxy=false, Ctrl-C ends attach but not the task.`,
		Example:           "  shoal attach c1\n  shoal attach --sig-proxy=false --no-stdin web.1",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			t, err := livingTask(ctx, c, args[0], ": see 'shoal logs NAME'")
			if err != nil {
				return err
			}
			start := &shoalv1.ExecRequest_Start{Task: t.Id, Attach: true, Stdin: t.Spec.Stdin && !noStdin, Tty: t.Spec.Tty}
			if start.Tty && start.Stdin {
				if in, err := c.OwnTerminal(false); err != nil {
					return err
				} else if in == nil {
					return errors.New("the task has a terminal, but standard input is not a terminal: use --no-stdin")
				}
			}
			s, end, err := openSession(ctx, c, t.Node, start, proxy)
			if err != nil {
				return err
			}
			defer end()
			return cli.UntilStopped(ctx, s.attended(t))
		}}
	cmd.Flags().BoolVar(&noStdin, "no-stdin", false, "don't attach standard input")
	cmd.Flags().BoolVar(&proxy, "sig-proxy", true, "proxy all received signals to the process")
	return cmd
}
