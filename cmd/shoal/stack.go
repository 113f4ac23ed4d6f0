package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logins"
	"github.com/shoalnet/shoal/stack"
)

func (c *cli) stackCmd() *cobra.Command {
	return group("stack", "Deploy and manage stacks", nil, c.stackDeploy(), c.stackLs(), c.stackPs(), c.stackServices(), c.stackRm(), c.stackConfig())
}

// shellVariables are the variables that stack files can use.
func shellVariables() map[string]string {
	out := map[string]string{}
	for _, e := range os.Environ() {
		k, v, _ := strings.Cut(e, "=")
		out[k] = v
	}
	return out
}

// loadStack reads stack files, and tells what of them has no effect.
func (c *cli) loadStack(cmd *cobra.Command, files []string, raw bool) (*stack.File, error) {
	if len(files) == 0 {
		return nil, usageError(cmd, errors.New("no stack file: name one with -c, or - for standard input"))
	}
	logrus.SetOutput(io.Discard) // the library's own warnings: ours have file and line
	f, err := stack.Load(cmd.Context(), stack.Options{Files: files, Stdin: c.in, Env: shellVariables(), Raw: raw})
	if err != nil {
		return nil, err
	}
	for _, w := range f.Warnings {
		fmt.Fprintln(c.err, "warning:", w)
	}
	for _, n := range f.Notes {
		fmt.Fprintln(c.err, "warning:", n)
	}
	return f, nil
}

func (c *cli) stackDeploy() *cobra.Command {
	var files []string
	var s stack.Settings
	var auth, dry, detach, quiet bool
	var timeout time.Duration
	cmd := &cobra.Command{Use: "deploy [flags] STACK", Aliases: []string{"up"}, Short: "Deploy a new stack or update an existing stack", Args: exactly(1),
		Long: `Deploy creates the networks, secrets, configs and services in stack files (Compose files). If
the stack exists, deploy updates its services. Unchanged services keep their tasks. The managers
check all changes before the first is made. Services change in the order of depends_on. The exit
status is 0 only if all services run as the files say.`,
		Example:           "  shoal stack deploy -c shop.yml shop\n  shoal stack deploy -c shop.yml -c production.yml --dry-run shop\n  docker compose config | shoal stack deploy -c - shop",
		ValidArgsFunction: c.complete(c.stackNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever}, s.Resolve) {
				return usageError(cmd, fmt.Errorf("--resolve-image %q: use %s, %s or %s", s.Resolve, stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever))
			}
			if timeout < 0 {
				return usageError(cmd, fmt.Errorf("--timeout %s is negative: use a duration like 5m", timeout))
			}
			f, err := c.loadStack(cmd, files, false)
			if err != nil {
				return err
			}
			o, err := f.Objects(args[0])
			if err != nil {
				return err
			}
			if auth {
				s.Auth = logins.ForImage
			}
			plan, err := stack.NewPlan(cmd.Context(), c.api(), o, s)
			if err != nil {
				return err
			}
			for _, w := range plan.Warnings {
				fmt.Fprintln(c.err, "warning:", w)
			}
			if dry {
				return c.showPlan(plan.Changes)
			}
			return c.deploy(cmd.Context(), plan, stack.DeployOptions{Detach: detach, Timeout: timeout}, quiet)
		}}
	f := cmd.Flags()
	f.StringSliceVarP(&files, "compose-file", "c", nil, "path to a stack file, or - for standard input (repeatable; later files override earlier ones)")
	f.BoolVar(&s.Prune, "prune", false, "remove services that are no longer in the stack files")
	f.BoolVar(&auth, "with-registry-auth", false, "send registry authentication details to the nodes")
	f.StringVar(&s.Resolve, "resolve-image", stack.ResolveAlways, "when to ask registries for the digests of images: always, changed or never")
	f.BoolVar(&dry, "dry-run", false, "show the changes without making them")
	f.BoolVarP(&detach, "detach", "d", false, "exit after the last change instead of waiting for the services to converge (conditions in depends_on are still waited for)")
	f.DurationVar(&timeout, "timeout", 0, "how long to wait for each service (default: until it has made no progress for 2m)")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	c.outputFlag(cmd, "json")
	_ = cmd.RegisterFlagCompletionFunc("resolve-image", cobra.FixedCompletions([]string{stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// showPlan prints a line for each object, and further ones for what an update changes.
func (c *cli) showPlan(changes []stack.Change) error {
	if c.output == "json" {
		return c.json(slices.Concat([]stack.Change{}, changes))
	}
	rows := [][]string{{"ACTION", "KIND", "NAME", "CHANGES"}}
	for _, ch := range changes {
		fields := ch.Fields
		if ch.ReplacesTasks {
			fields = append(slices.Clip(fields), "(replaces its tasks)")
		}
		if len(fields) == 0 {
			fields = []string{""}
		}
		for i, f := range fields {
			if i > 0 {
				rows = append(rows, []string{"", "", "", f})
				continue
			}
			rows = append(rows, []string{ch.Action, ch.Kind, ch.Name, f})
		}
	}
	c.table(rows)
	return nil
}

// applyPlan makes what is planned, and waits until all services are up.
func (c *cli) applyPlan(ctx context.Context, plan *stack.Plan, detach, quiet bool) error {
	return c.deploy(ctx, plan, stack.DeployOptions{Detach: detach}, quiet)
}

// deploy carries a plan out, and shows its progress.
func (c *cli) deploy(ctx context.Context, plan *stack.Plan, o stack.DeployOptions, quiet bool) error {
	o.Warn = func(text string) { fmt.Fprintln(c.err, "warning:", text) }
	if !quiet {
		o.Say = func(line string) { fmt.Fprintln(c.out, line) }
	}
	o.Progress = func(_ string, now client.Convergence) {
		switch {
		case quiet:
		case now.Reason != "":
			fmt.Fprintf(c.err, "%s (%s)\n", now.Line, now.Reason)
		default:
			fmt.Fprintln(c.err, now.Line)
		}
		c.warn(now.Faults)
	}
	changed, err := plan.Deploy(ctx, o)
	switch {
	case err != nil && len(changed) > 0:
		return pendingError{err}
	case err == nil && !quiet && !o.Detach && !plan.Changed():
		fmt.Fprintln(c.out, "Nothing has changed")
	case err == nil && !o.Detach:
		for _, s := range changed {
			c.warnOfNotes(ctx, s)
		}
		c.warnOfFindings(ctx, changed...)
	}
	return err
}

func (c *cli) stackConfig() *cobra.Command {
	var files []string
	var raw bool
	cmd := &cobra.Command{Use: "config [flags]", Short: "Print the merged stack files, with variables substituted", Args: exactly(0),
		Example: "  shoal stack config -c shop.yml -c production.yml",
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, err := c.loadStack(cmd, files, raw)
			if err != nil {
				return err
			}
			b, err := f.Config()
			if err != nil {
				return err
			}
			_, err = c.out.Write(b)
			return err
		}}
	cmd.Flags().StringSliceVarP(&files, "compose-file", "c", nil, "path to a stack file, or - for standard input (repeatable)")
	cmd.Flags().BoolVar(&raw, "skip-interpolation", false, "don't substitute variables")
	return cmd
}

func (c *cli) stackRm() *cobra.Command {
	var detach bool
	cmd := &cobra.Command{Use: "rm [flags] STACK [STACK...]", Aliases: []string{"remove", "down"}, Short: "Remove stacks", Args: atLeast(1),
		Example:           "  shoal stack rm shop",
		ValidArgsFunction: c.complete(c.stackNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			var errs []error
			for _, name := range args {
				err := stack.Delete(cmd.Context(), c.api(), name, !detach, func(line string) { fmt.Fprintln(c.out, line) })
				if errors.Is(err, stack.ErrNothing) { // as in Docker, that is no failure
					fmt.Fprintln(c.err, capital(err.Error()))
					continue
				}
				errs = append(errs, err)
			}
			return errors.Join(errs...)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the tasks to end")
	return cmd
}

// ---- lists ----

func stackOf(s *shoalv1.Service) string { return s.GetSpec().GetLabels()[stack.LabelStack] }

// stackNames completes them.
func (c *cli) stackNames(ctx context.Context) (names, error) {
	services, err := c.services(ctx)
	out := names{}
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

func (c *cli) stackLs() *cobra.Command {
	l := &listing[stackSummary]{
		id:   func(s stackSummary) string { return s.Name },
		json: func(s stackSummary) (any, error) { return s, nil },
		columns: []column[stackSummary]{
			{"NAME", false, func(s stackSummary) string { return s.Name }},
			{"SERVICES", false, func(s stackSummary) string { return strconv.Itoa(s.Services) }},
		},
		filters: map[string]func(stackSummary, string) bool{"name": func(s stackSummary, v string) bool { return nameMatches(s.Name, v) }},
	}
	cmd := &cobra.Command{Use: "ls", Short: "List stacks", Aliases: []string{"list"}, Args: exactly(0),
		Example: "  shoal stack ls",
		RunE: func(cmd *cobra.Command, _ []string) error {
			services, err := c.services(cmd.Context())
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
			return l.print(c, cmd, all)
		}}
	l.add(c, cmd)
	return cmd
}

// ofStack returns the services of a stack.
func (c *cli) ofStack(ctx context.Context, name string) ([]*shoalv1.Service, error) {
	all, err := c.services(ctx)
	return slices.DeleteFunc(all, func(s *shoalv1.Service) bool { return stackOf(s) != name }), err
}

func (c *cli) stackServices() *cobra.Command {
	l := c.serviceListing()
	l.pick("ID", "NAME", "MODE", "REPLICAS", "IMAGE", "PORTS")
	cmd := &cobra.Command{Use: "services [flags] STACK", Short: "List the services of a stack", Args: exactly(1),
		Example:           "  shoal stack services shop\n  shoal stack services --format '{{.Name}} {{.Replicas}}' shop",
		ValidArgsFunction: c.complete(c.stackNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			services, err := c.ofStack(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if len(services) == 0 && l.isTable(c) {
				fmt.Fprintln(c.err, "Nothing found in stack:", args[0])
				return nil
			}
			return l.show(cmd, services)
		}}
	l.add(c, cmd)
	return cmd
}

func (c *cli) stackPs() *cobra.Command {
	l := c.taskListing()
	l.pick("ID", "NAME", "IMAGE", "NODE", "DESIRED STATE", "CURRENT STATE", "ERROR", "PORTS")
	cmd := &cobra.Command{Use: "ps [flags] STACK", Short: "List the tasks of a stack", Args: exactly(1),
		Example:           "  shoal stack ps shop\n  shoal stack ps --filter desired-state=running shop",
		ValidArgsFunction: c.complete(c.stackNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			services, err := c.ofStack(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			if len(services) == 0 {
				return fmt.Errorf("%w: %s", stack.ErrNothing, args[0])
			}
			all, err := c.tasks(cmd.Context(), &shoalv1.ListTasksRequest{All: true})
			if err != nil {
				return err
			}
			all = slices.DeleteFunc(all, func(t *shoalv1.Task) bool {
				return !slices.ContainsFunc(services, func(s *shoalv1.Service) bool { return s.Id == t.Service })
			})
			return l.show(cmd, all)
		}}
	cmd.Flags().BoolVar(&l.ids, "no-resolve", false, "don't map IDs to names in output")
	l.add(c, cmd)
	return cmd
}
