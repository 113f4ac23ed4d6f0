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
	"github.com/shoalnet/shoal/spec"
)

// ownTask finds a task of its own, by its name or ID. For a service, or a replica of one, the error says what to do
// instead. In that text, NAME stands for the service's name.
func ownTask(ctx context.Context, c *cli.Env, ref, instead string) (*shoalv1.Task, error) {
	t, err := c.Task(ctx, ref)
	if err != nil {
		return nil, c.PointTo(ctx, ref, err, instead)
	}
	if t.Service != "" {
		return nil, replicaError(t, instead)
	}
	return t, nil
}

// replicaError refuses a command for a replica. In instead, NAME stands for its service's name.
func replicaError(t *shoalv1.Task, instead string) error {
	service := spec.Task{Name: t.GetName(), Service: t.GetService()}.ServiceName()
	return fmt.Errorf("task %s is a replica of service %s: %s", t.GetName(), service, strings.ReplaceAll(instead, "NAME", service))
}

const startsService = "the service starts its replicas: use 'shoal svc update --force NAME' for new ones, 'shoal svc scale NAME=N' for more, " +
	"or 'shoal kill' to end one so that it is replaced"

func startCmd(c *cli.Env) *cobra.Command {
	var attach, stdin bool
	proxy := true
	cmd := &cobra.Command{Use: "start [flags] TASK [TASK...]", Short: "Start stopped tasks", Args: cli.AtLeast(1),
		Long: `Start runs stopped tasks of 'shoal run' again. They keep their ID, name,
output and files. They also keep their addresses, unless other tasks use them now; if an
address was set with --ip, start fails instead. Running tasks are left unchanged.

With -a it shows the task's output, forwards signals, and returns the exit status, as run
does. -i also forwards standard input, if the task was created with -i.`,
		Example:           "  shoal start c1\n  shoal start -ai shell",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			attach = attach || stdin
			if attach && len(args) > 1 {
				return cli.UsageError(cmd, errors.New("you cannot start and attach multiple tasks at once"))
			}
			if !attach {
				return c.ForEach(args, func(ref string) error {
					t, err := startTask(ctx, c, ref, &shoalv1.StartTaskRequest{})
					if err != nil {
						return err
					}
					return awaitRunning(ctx, c, t, func() {})
				})
			}
			t, err := ownTask(ctx, c, args[0], startsService)
			if err != nil {
				return err
			}
			if !client.Ended(t) {
				return fmt.Errorf("task %s is %s: use 'shoal attach %s'", t.Name, t.GetStatus().GetState(), t.Name)
			}
			if t.Spec.Tty {
				if _, err := c.OwnTerminal(stdin && t.Spec.Stdin); err != nil {
					return err
				}
			}
			if t, err = startTask(ctx, c, t.Id, &shoalv1.StartTaskRequest{Attach: true}); err != nil {
				return err
			}
			return attend(ctx, c, t, stdin && t.Spec.Stdin, proxy)
		}}
	cmd.Flags().BoolVarP(&attach, "attach", "a", false, "attach standard output and error, and forward signals")
	cmd.Flags().BoolVarP(&stdin, "interactive", "i", false, "attach standard input")
	cmd.Flags().BoolVar(&proxy, "sig-proxy", true, "proxy received signals to the process (with -a)")
	return cmd
}

// startTask asks for the next run of a task.
func startTask(ctx context.Context, c *cli.Env, ref string, req *shoalv1.StartTaskRequest) (*shoalv1.Task, error) {
	t, err := ownTask(ctx, c, ref, startsService)
	if err != nil {
		return nil, err
	}
	req.Ref, req.Run = t.Id, t.Run+1
	return c.API().StartTask(ctx, req)
}

func restartCmd(c *cli.Env) *cobra.Command {
	var how stopFlags
	cmd := &cobra.Command{Use: "restart [flags] TASK [TASK...]", Short: "Restart tasks", Args: cli.AtLeast(1),
		Long:              `Restart stops and starts tasks that were created with 'shoal run'. Stopped tasks are started.`,
		Example:           "  shoal restart c1\n  shoal restart -t 3 -s INT c1",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := how.stopping(cmd)
			if err != nil {
				return err
			}
			return c.ForEach(args, func(ref string) error {
				t, err := startTask(cmd.Context(), c, ref, &shoalv1.StartTaskRequest{Restart: true, Stopping: s})
				if err != nil {
					return err
				}
				return awaitRunning(cmd.Context(), c, t, func() {})
			})
		}}
	how.add(cmd)
	return cmd
}

func renameCmd(c *cli.Env) *cobra.Command {
	return &cobra.Command{Use: "rename TASK NAME", Short: "Rename a task created with shoal run", Args: cli.Exactly(2),
		Long: `Rename changes a task's name, immediately also on its networks. Its host name changes at the
next start.`,
		Example:           "  shoal rename c1 db",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			t, err := ownTask(cmd.Context(), c, args[0], "its replicas are named after it, and it keeps its name: make another with 'shoal svc create'")
			if err != nil {
				return err
			}
			return c.API().RenameTask(cmd.Context(), t.Id, args[1])
		}}
}
