package taskcmd

import (
	"fmt"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

func topCmd(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{Use: "top TASK [PS OPTIONS]", Short: "Display the running processes of a task", Args: cli.AtLeast(1),
		Long: `Top lists a task's processes with ps(1) of its node. Options for ps (default: -ef) must
include the column PID. PIDs are those of the node.`,
		Example:           "  shoal top c1\n  shoal top web.1 -o pid,rss,args",
		ValidArgsFunction: c.Complete(c.TaskNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			ctx := cmd.Context()
			t, err := livingTask(ctx, c, args[0], "")
			if err != nil {
				return err
			}
			resp, err := c.Node().Top(rpc.OnNode(ctx, t.Node), &shoalv1.TopRequest{Task: t.Id, Args: args[1:]})
			if err != nil {
				return err
			}
			if len(resp.Lines) < 2 {
				return fmt.Errorf("task %s has no running process", t.Name)
			}
			for _, line := range resp.Lines {
				fmt.Fprintln(c.Out, line)
			}
			return nil
		}}
	cmd.Flags().SetInterspersed(false) // what follows the task is ps's
	return cmd
}
