package stackcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/sirupsen/logrus"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/logins"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/feature/images/build"
	"github.com/shoalnet/shoal/internal/feature/stack"
)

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
func loadStack(c *cli.Env, cmd *cobra.Command, o stack.Options) (*stack.File, error) {
	if len(o.Files) == 0 && !o.Compose {
		return nil, cli.UsageError(cmd, errors.New("no stack file: name one with -c, or - for standard input"))
	}
	logrus.SetOutput(io.Discard) // the library's own warnings: ours have file and line
	o.Stdin, o.Env = c.In, shellVariables()
	if profiles, _ := cmd.Flags().GetStringSlice("profile"); len(profiles) > 0 { // not each command has the flag
		o.Env["COMPOSE_PROFILES"] = strings.Join(profiles, ",")
	}
	f, err := stack.Load(cmd.Context(), o)
	if errors.Is(err, stack.ErrNoProject) {
		return nil, cli.UsageError(cmd, err)
	}
	if err != nil {
		return nil, err
	}
	for _, w := range f.Warnings {
		fmt.Fprintln(c.Err, "warning:", w)
	}
	for _, n := range f.Notes {
		fmt.Fprintln(c.Err, "warning:", n)
	}
	return f, nil
}

const profileHelp = "also read the services of this profile (repeatable; default: $COMPOSE_PROFILES)"

const composeHelp = "read the files as Docker Compose does; without -c, read the Compose project in this directory"

func stackDeploy(c *cli.Env) *cobra.Command {
	var files []string
	var s stack.Settings
	var auth, dry, detach, quiet, compose, builds bool
	var timeout time.Duration
	cmd := &cobra.Command{Use: "deploy [flags] STACK [SERVICE...]", Aliases: []string{"up"}, Short: "Deploy a new stack or update an existing stack", Args: cobra.ArbitraryArgs,
		Long: `Deploy creates the networks, secrets, configs and services in stack files (Compose files). If
the stack exists, deploy updates its services. Unchanged services keep their tasks. The managers
check all changes before the first is made. Services change in the order of depends_on. The exit
status is 0 only if all services run as the files say.

With --build, deploy first builds the services that have the key build, and sends the layers that
the cluster lacks. With names of services, it leaves the others as they are. With --compose, STACK
defaults to the project's name.`,
		Example:           "  shoal stack deploy -c shop.yml shop\n  shoal stack deploy -c shop.yml -c production.yml --dry-run shop\n  shoal stack deploy --compose --build shop\n  shoal stack deploy -c shop.yml shop web",
		ValidArgsFunction: completeStacks(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			if !slices.Contains([]string{stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever}, s.Resolve) {
				return cli.UsageError(cmd, fmt.Errorf("--resolve-image %q: use %s, %s or %s", s.Resolve, stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever))
			}
			if timeout < 0 {
				return cli.UsageError(cmd, fmt.Errorf("--timeout %s is negative: use a duration like 5m", timeout))
			}
			if cmd.Flags().Changed("compose") {
				s.EndCompose = !compose
			} else { // a mistake in the files is named even without an answer, and the plan asks again
				compose, _ = stack.IsCompose(cmd.Context(), c.API(), args[0])
			}
			f, err := loadStack(c, cmd, stack.Options{Files: files, Compose: compose, Name: args[0], Build: builds})
			if err != nil {
				return err
			}
			o, err := f.Objects(args[0])
			if err != nil {
				return err
			}
			if err := o.Only(args[1:]); err != nil {
				return err
			}
			if builds {
				if err := o.Build(cmd.Context(), newShipper(c, dry, quiet)); err != nil {
					return err
				}
			}
			if auth {
				s.Auth = logins.ForImage
			}
			plan, err := stack.NewPlan(cmd.Context(), c.API(), o, s)
			if err != nil {
				return err
			}
			for _, w := range plan.Warnings {
				fmt.Fprintln(c.Err, "warning:", w)
			}
			if dry {
				return showPlan(c, plan.Changes)
			}
			err = deploy(cmd.Context(), c, plan, stack.DeployOptions{Detach: detach, Timeout: timeout}, quiet)
			_, superseded := errors.AsType[*stack.SupersededError](err)
			if errors.As(err, new(cli.PendingError)) && mixesVersions(plan.Changes) && !superseded {
				fmt.Fprintf(c.Err, "note: the stack may now mix old and new versions: to undo the whole deploy, run %s\n",
					advice.RollStackBack.For(args[0]))
			}
			return err
		}}
	run := cmd.RunE
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) == 0 {
			name, err := projectName(cmd, files, compose)
			if err != nil {
				return err
			}
			args = []string{name}
		}
		if name, some, selects := strings.Cut(args[0], "/"); selects {
			args = slices.Concat([]string{name}, strings.FieldsFunc(some, func(r rune) bool { return r == ',' }), args[1:])
		}
		if s.Prune && len(args) > 1 {
			return cli.UsageError(cmd, errors.New("--prune is for a whole stack: name no service"))
		}
		return withStackWords(c, args[0], func() error { return run(cmd, args) })
	}
	f := cmd.Flags()
	f.BoolVar(&compose, "compose", false, composeHelp+" (default: as in the last deploy of the stack)")
	f.StringSliceVarP(&files, "compose-file", "c", nil, "path to a stack file, or - for standard input (repeatable; later files override earlier ones)")
	f.BoolVar(&builds, "build", false, "build images with docker, podman or buildctl, and send them to the cluster")
	f.StringSlice("profile", nil, profileHelp)
	f.BoolVar(&s.Prune, "prune", false, "remove services that are no longer in the stack files")
	f.BoolVar(&auth, "with-registry-auth", false, "send registry authentication details to the nodes")
	f.StringVar(&s.Resolve, "resolve-image", stack.ResolveAlways, "when to ask registries for the digests of images: always, changed or never")
	f.BoolVar(&dry, "dry-run", false, "show the changes without making them")
	f.BoolVarP(&detach, "detach", "d", false, "exit after the last change instead of waiting for the services to converge (conditions in depends_on are still waited for)")
	f.DurationVar(&timeout, "timeout", 0, "how long to wait for each service (default: until it has made no progress for 2m)")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	c.OutputFlag(cmd, "json")
	_ = cmd.RegisterFlagCompletionFunc("resolve-image", cobra.FixedCompletions([]string{stack.ResolveAlways, stack.ResolveChanged, stack.ResolveNever}, cobra.ShellCompDirectiveNoFileComp))
	return cmd
}

// projectName returns the name of the Compose project, for a deploy that names no stack.
func projectName(cmd *cobra.Command, files []string, compose bool) (string, error) {
	if !compose || slices.Contains(files, "-") {
		return "", cli.UsageError(cmd, errors.New("name the stack, as in 'shoal stack deploy -c shop.yml shop'"))
	}
	logrus.SetOutput(io.Discard)
	f, err := stack.Load(cmd.Context(), stack.Options{Files: files, Compose: true, Env: shellVariables()})
	if err != nil {
		return "", err
	}
	return f.Project.Environment["COMPOSE_PROJECT_NAME"], nil
}

// newShipper returns what builds images, and shows its progress on standard error.
func newShipper(c *cli.Env, dry, quiet bool) *build.Shipper {
	s := &build.Shipper{Client: c.API(), DryRun: dry, Say: func(string) {}, Warn: func(text string) { fmt.Fprintln(c.Err, "warning:", text) }}
	if !quiet {
		s.Output, s.Say = cli.Raw(c.Err), func(line string) { fmt.Fprintln(c.Err, line) }
	}
	return s
}

// mixesVersions reports whether a deploy that fails half-way can leave some services updated, and others not.
func mixesVersions(changes []stack.Change) bool {
	updated := 0
	for _, ch := range changes {
		if ch.Kind == "service" && ch.Action == stack.Update {
			updated++
		}
	}
	return updated > 1
}

// showPlan prints a line for each object, and further ones for what an update changes.
func showPlan(c *cli.Env, changes []stack.Change) error {
	if c.Output == "json" {
		return c.JSON(slices.Concat([]stack.Change{}, changes))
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
	c.Table(rows)
	return nil
}

// applyPlan makes what is planned, and waits until all services are up.
func applyPlan(ctx context.Context, c *cli.Env, plan *stack.Plan, detach, quiet bool) error {
	return deploy(ctx, c, plan, stack.DeployOptions{Detach: detach}, quiet)
}

// deploy carries a plan out, and shows its progress.
func deploy(ctx context.Context, c *cli.Env, plan *stack.Plan, o stack.DeployOptions, quiet bool) error {
	o.Warn = func(text string) { fmt.Fprintln(c.Err, "warning:", text) }
	if !quiet {
		o.Say = func(line string) { fmt.Fprintln(c.Out, line) }
	}
	var pulls converge.Pulls
	o.Progress = func(service string, now client.Convergence) {
		repeated := pulls.Repeats(service, now, time.Now())
		switch {
		case quiet, repeated:
		case now.Reason != "":
			fmt.Fprintf(c.Err, "%s (%s)\n", now.Line, now.Reason)
		default:
			fmt.Fprintln(c.Err, now.Line)
		}
		c.Warn(now.Faults)
	}
	changed, err := plan.Deploy(ctx, o)
	if err != nil {
		converge.NoteLastOutput(ctx, c, changed...)
	}
	switch {
	case err != nil && len(changed) > 0, stack.IsPartial(err):
		return cli.PendingError{Err: err}
	case err == nil && !quiet && !o.Detach && !plan.Changed():
		fmt.Fprintln(c.Out, "Nothing has changed")
	case err == nil && !o.Detach:
		for _, s := range changed {
			converge.WarnOfNotes(ctx, c, s)
		}
		converge.WarnOfFindings(ctx, c, changed...)
		converge.ServiceRoutes(ctx, c, quiet, changed...)
	}
	return err
}

func stackConfig(c *cli.Env) *cobra.Command {
	var files []string
	var raw, compose bool
	cmd := &cobra.Command{Use: "config [flags]", Short: "Print the merged stack files, with variables substituted", Args: cli.Exactly(0),
		Example: "  shoal stack config -c shop.yml -c production.yml\n  shoal stack config --compose",
		RunE: func(cmd *cobra.Command, _ []string) error {
			f, err := loadStack(c, cmd, stack.Options{Files: files, Raw: raw, Compose: compose})
			if err != nil {
				return err
			}
			b, err := f.Config()
			if err != nil {
				return err
			}
			_, err = c.Data().Write(b)
			return err
		}}
	cmd.Flags().StringSliceVarP(&files, "compose-file", "c", nil, "path to a stack file, or - for standard input (repeatable)")
	cmd.Flags().BoolVar(&compose, "compose", false, composeHelp)
	cmd.Flags().StringSlice("profile", nil, profileHelp)
	cmd.Flags().BoolVar(&raw, "skip-interpolation", false, "don't substitute variables")
	return cmd
}
