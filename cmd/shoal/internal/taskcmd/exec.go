package taskcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/spec"
)

func execCmd(c *cli.Env) *cobra.Command {
	start := &shoalv1.ExecRequest_Start{}
	var flags *serviceflags.Flags
	var all bool
	cmd := &cobra.Command{
		Use: "exec [flags] TASK COMMAND [ARG...]", Short: "Execute a command in a running task", Args: cobra.ArbitraryArgs,
		Long: `Exec runs a command in a task on any node, and returns the command's exit status. The status
is 126 if the command can't be executed, and 127 if it isn't found. SERVICE.SLOT names a
replica, such as web.1. With -d the command runs in the background until it or the task ends.

With --all it runs in each running replica of some services, one after the other, and fails if it
fails in any. ` + cli.SelectionHelp,
		Example: `  shoal exec c1 ip route
  shoal exec -it web.1 bash
  shoal exec --all web nginx -s reload
  shoal exec -d c1 tcpdump -i eth0 -w /tmp/c1.pcap
  tar -c . | shoal exec -i c1 tar -x -C /tmp`,
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if len(args) > 1 && args[1] == "--" {
				args = append(args[:1:1], args[2:]...)
			}
			if len(args) < 2 {
				return cli.UsageError(cmd, fmt.Errorf("exec takes a task and a command, like: shoal exec c1 ip addr"))
			}
			given, err := flags.Task(args[1:])
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			ts := given.Spec
			start.Command, start.Env, start.Dir, start.User, start.Tty = ts.Command, ts.Env, ts.Dir, ts.User, ts.Tty
			if start.Detach && (start.Stdin || start.Tty) {
				return cli.UsageError(cmd, fmt.Errorf("exec -d can't be combined with -i or -t"))
			}
			if all && (start.GetStdin() || start.GetTty()) {
				return cli.UsageError(cmd, errors.New("exec --all can't be combined with -i or -t"))
			}
			if all {
				return execInAll(cmd.Context(), c, args[0], start)
			}
			t, err := c.RunningTask(cmd.Context(), args[0])
			if err != nil {
				return c.PointTo(cmd.Context(), args[0], err, "use --all, or name one of its replicas: REPLICAS")
			}
			if t.Node == "" || client.Ended(t) {
				return fmt.Errorf("task %s is %s: exec needs a running task", t.Name, t.GetStatus().GetState())
			}
			start.Task = t.Id
			err = exec(cmd.Context(), c, t.Node, start)
			var lost *lostError
			if errors.As(err, &lost) {
				if why := c.LoggedOut(cmd.Context()); why != nil {
					return fmt.Errorf("the command was killed: %w", why)
				}
				if start.Detach {
					return fmt.Errorf("%w: it is unknown whether the command was started", lost)
				}
				again := ": shoal " + shellcmd.Join(os.Args[1:]...)
				if cmd.Flags().Changed("env") {
					again = "" // the line has the values of variables
				}
				return fmt.Errorf("%w, and the command was killed: run it again when the agent is back%s", lost, again)
			}
			return err
		},
	}
	f := cmd.Flags()
	f.SetInterspersed(false)
	f.BoolVarP(&start.Detach, "detach", "d", false, "detached mode: run the command in the background")
	f.BoolVar(&all, "all", false, "run the command in all replicas of a service or a stack")
	f.BoolVarP(&start.Stdin, "interactive", "i", false, "keep standard input open")
	flags = serviceflags.Add(cmd, serviceflags.Exec, c.API)
	return cmd
}

// execInAll runs a command in each running replica of a selection. It names each on standard error.
func execInAll(ctx context.Context, c *cli.Env, selection string, start *shoalv1.ExecRequest_Start) error {
	names, err := c.Selected(ctx, []string{selection})
	if err != nil {
		return err
	}
	var tasks []*shoalv1.Task
	for _, name := range names {
		more, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: name})
		if err != nil {
			return err
		}
		tasks = append(tasks, slices.DeleteFunc(more, func(t *shoalv1.Task) bool {
			state := t.GetStatus().GetState()
			return t.GetDesired() != spec.DesiredRunning || state != spec.TaskRunning.String() && state != spec.TaskStarting.String()
		})...)
	}
	if len(tasks) == 0 {
		return fmt.Errorf("%s has no running replica: see 'shoal svc ps %[1]s'", selection)
	}
	var failed []string
	code := 1
	for _, t := range tasks {
		fmt.Fprintf(c.Err, "==> %s\n", t.GetName())
		own := proto.CloneOf(start)
		own.Task = t.GetId()
		err := exec(ctx, c, t.GetNode(), own)
		if exit, ok := errors.AsType[*cli.ExitError](err); ok {
			code, err = exit.Code, cmp.Or(exit.Err, fmt.Errorf("exit status %d", exit.Code))
		}
		if err != nil {
			failed = append(failed, t.GetName()+": "+client.Message(err))
		}
		if code == interrupted || ctx.Err() != nil {
			break
		}
	}
	if len(failed) == 0 {
		return ctx.Err()
	}
	return &cli.ExitError{Code: code, Err: fmt.Errorf("the command has failed in %d of %d replicas: %s", len(failed), len(tasks), strings.Join(failed, "; "))}
}

// interrupted is the exit status of a command that Ctrl-C has ended.
const interrupted = 130
