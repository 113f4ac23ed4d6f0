package servicecmd

import (
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/taskcmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
)

func svcPs(c *cli.Env) *cobra.Command {
	var all bool
	l := taskcmd.NewListing(c)
	cmd := &cobra.Command{Use: "ps SERVICE [SERVICE...]", Short: "List the tasks of services", Args: cli.AtLeast(1),
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			svcs, err := c.Services(cmd.Context(), args...)
			if err != nil {
				return err
			}
			var tasks []*shoalv1.Task
			for _, a := range args {
				ts, err := c.Tasks(cmd.Context(), &shoalv1.ListTasksRequest{Service: a, All: true})
				if err != nil {
					return err
				}
				tasks = append(tasks, ts...)
			}
			if !all && c.Output != "json" {
				tasks = recent(tasks)
			}
			outside := l.IsTable(c) && slices.ContainsFunc(svcs, func(s *shoalv1.Service) bool { return s.GetOutside() != nil })
			if len(tasks) > 0 || !outside {
				if err := l.Show(cmd, tasks); err != nil {
					return err
				}
			}
			if len(tasks) > 0 && outside {
				fmt.Fprintln(c.Out)
			}
			if l.IsTable(c) {
				if err := view.Backends(c.Out, svcs); err != nil {
					return err
				}
				for _, s := range svcs {
					if l := view.UpdateLine(s); l != "" {
						fmt.Fprintln(c.Err, l)
					}
					for _, l := range view.CanaryLines(s) {
						fmt.Fprintln(c.Err, l)
					}
					c.Warn(s.Faults)
				}
			}
			return nil
		}}
	cmd.Flags().BoolVar(&l.NoResolve, "no-resolve", false, "don't map IDs to names in output")
	cmd.Flags().BoolVarP(&all, "all", "a", false, "show all previous tasks, not only the latest one of each replica")
	l.AddFlags(c, cmd)
	return cmd
}

// recent keeps what runs and, per slot, the newest of what has ended.
func recent(in []*shoalv1.Task) []*shoalv1.Task {
	newest := map[string]*shoalv1.Task{}
	key := func(t *shoalv1.Task) string { return fmt.Sprint(t.Service, ".", t.Slot, t.Canary) }
	for _, t := range in {
		if client.Ended(t) && (newest[key(t)] == nil || newest[key(t)].CreatedMs < t.CreatedMs) {
			newest[key(t)] = t
		}
	}
	return slices.DeleteFunc(slices.Clone(in), func(t *shoalv1.Task) bool {
		return client.Ended(t) && t.GetSpec().GetOwner() == nil && newest[key(t)] != t
	})
}
