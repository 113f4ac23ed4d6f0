package stackcmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logscmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/servicecmd"
	"github.com/shoalnet/shoal/cmd/shoal/internal/taskcmd"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/feature/stack"
)

// Commands returns 'stack' and 'import'.
func Commands(c *cli.Env) []*cobra.Command {
	return []*cobra.Command{stackCmd(c), importCmd(c)}
}

func stackCmd(c *cli.Env) *cobra.Command {
	return cli.Group("stack", "Deploy and manage stacks", nil, stackDeploy(c), stackHistory(c), stackRollback(c), stackLs(c), stackPs(c), stackServices(c),
		logscmd.OfStack(c, completeStacks(c)), stackRm(c), stackConfig(c))
}

func stackRm(c *cli.Env) *cobra.Command {
	var detach, volumes bool
	cmd := &cobra.Command{Use: "rm [flags] STACK [STACK...]", Aliases: []string{"remove", "down"}, Short: "Remove stacks", Args: cli.AtLeast(1),
		Example:           "  shoal stack rm shop\n  shoal stack rm --volumes shop-pr-7",
		ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			if volumes && detach {
				return cli.UsageError(cmd, errors.New("--volumes has to wait until the tasks have ended: leave out --detach"))
			}
			var errs []error
			for _, name := range args {
				tasks, _ := tasksOfStack(cmd.Context(), c, name) // only for the warning
				say := func(line string) { fmt.Fprintln(c.Out, line) }
				var err error
				if volumes {
					err = stack.DeleteWithVolumes(cmd.Context(), c.API(), name, say)
				} else {
					err = stack.Delete(cmd.Context(), c.API(), name, !detach, say)
				}
				if errors.Is(err, stack.ErrNothing) { // as in Docker, that is no failure
					fmt.Fprintln(c.Err, output.Capital(err.Error()))
					continue
				}
				if err == nil {
					c.Warn(c.API().Unconfirmed(cmd.Context(), tasks))
				}
				if stack.IsPartial(err) {
					err = cli.PendingError{Err: err}
				}
				errs = append(errs, err)
			}
			return errors.Join(errs...)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the tasks to end")
	cmd.Flags().BoolVarP(&volumes, "volumes", "v", false, "also remove the volumes that the stack has created, with their data, on all nodes")
	return cmd
}

func completeStacks(c *cli.Env) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context) (client.Names, error) { return stackNames(ctx, c) })
}

func stackOf(s *shoalv1.Service) string { return s.GetSpec().GetLabels()[stack.LabelStack] }

// stackNames completes them.
func stackNames(ctx context.Context, c *cli.Env) (client.Names, error) {
	services, err := c.Services(ctx)
	out := client.Names{}
	for _, s := range services {
		if n := stackOf(s); n != "" {
			out[n] = n
		}
	}
	return out, err
}

// stackSummary is a line of 'stack ls'.
type stackSummary struct {
	Name     string `json:"name"`
	Services int    `json:"services"`
}

func stackLs(c *cli.Env) *cobra.Command {
	l := &output.Listing[stackSummary]{
		ID:   func(s stackSummary) string { return s.Name },
		JSON: func(s stackSummary) (any, error) { return s, nil },
		Columns: []output.Column[stackSummary]{
			{Head: "NAME", Text: func(s stackSummary) string { return s.Name }},
			{Head: "SERVICES", Text: func(s stackSummary) string { return strconv.Itoa(s.Services) }},
		},
		Filters: map[string]func(stackSummary, string) bool{"name": func(s stackSummary, v string) bool { return output.NameMatches(s.Name, v) }},
	}
	cmd := &cobra.Command{Use: "ls", Short: "List stacks", Aliases: []string{"list"}, Args: cli.Exactly(0),
		Example: "  shoal stack ls",
		RunE: func(cmd *cobra.Command, _ []string) error {
			services, err := c.Services(cmd.Context())
			if err != nil {
				return err
			}
			count := map[string]int{}
			for _, s := range services {
				if n := stackOf(s); n != "" {
					count[n]++
				}
			}
			var all []stackSummary
			for n, k := range count {
				all = append(all, stackSummary{n, k})
			}
			slices.SortFunc(all, func(a, b stackSummary) int { return strings.Compare(a.Name, b.Name) })
			return l.Print(c, cmd, all)
		}}
	l.AddFlags(c, cmd)
	return cmd
}

// ofStack returns the services of a stack.
func ofStack(ctx context.Context, c *cli.Env, name string) ([]*shoalv1.Service, error) {
	all, err := c.Services(ctx)
	return slices.DeleteFunc(all, func(s *shoalv1.Service) bool { return stackOf(s) != name }), err
}

// servicesOfStack is ofStack for a stack that has to exist.
func servicesOfStack(ctx context.Context, c *cli.Env, name string) ([]*shoalv1.Service, error) {
	services, err := ofStack(ctx, c, name)
	if err == nil && len(services) == 0 {
		err = fmt.Errorf("%w: %s", stack.ErrNothing, name)
	}
	return services, err
}

// tasksOfStack returns the tasks of a stack's services, also those that have ended.
func tasksOfStack(ctx context.Context, c *cli.Env, name string) ([]*shoalv1.Task, error) {
	services, err := servicesOfStack(ctx, c, name)
	if err != nil {
		return nil, err
	}
	all, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	return slices.DeleteFunc(all, func(t *shoalv1.Task) bool {
		return !slices.ContainsFunc(services, func(s *shoalv1.Service) bool { return s.GetId() == t.GetService() })
	}), err
}

func stackServices(c *cli.Env) *cobra.Command {
	l := servicecmd.NewListing(c)
	l.Pick("ID", "NAME", "MODE", "REPLICAS", "IMAGE", "PORTS")
	cmd := &cobra.Command{Use: "services [flags] STACK", Short: "List the services of a stack", Args: cli.Exactly(1),
		Example:           "  shoal stack services shop\n  shoal stack services --format '{{.Name}} {{.Replicas}}' shop",
		ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			services, err := ofStack(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			if len(services) == 0 && l.IsTable(c) {
				fmt.Fprintln(c.Err, "Nothing found in stack:", args[0])
				return nil
			}
			return l.Show(cmd, services)
		}}
	l.AddFlags(c, cmd)
	return cmd
}

func stackPs(c *cli.Env) *cobra.Command {
	l := taskcmd.NewListing(c)
	l.Pick("ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS")
	cmd := &cobra.Command{Use: "ps [flags] STACK", Short: "List the tasks of a stack", Args: cli.Exactly(1),
		Example:           "  shoal stack ps shop\n  shoal stack ps --filter desired-state=running shop",
		ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			all, err := tasksOfStack(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			return l.Show(cmd, all)
		}}
	cmd.Flags().BoolVar(&l.NoResolve, "no-resolve", false, "don't map IDs to names in output")
	l.AddFlags(c, cmd)
	return cmd
}
