package stackcmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/feature/stack"
)

func importCmd(c *cli.Env) *cobra.Command {
	var from string
	var apply, detach, quiet bool
	cmd := &cobra.Command{Use: "import --from ADDRESS [flags]", Short: "Copy the services of a running Docker Swarm",
		Long: `Import reads the networks, configs, services and node labels of a swarm, and shows which
of them it would create in this cluster. With --apply it creates them. Existing objects stay
unchanged, so import can be repeated. The swarm isn't changed. Import can't copy the values of
secrets or the data of volumes. It creates jobs, and services with volumes or writable
directories, without starting them, and prints the commands that do.`,
		Example: "  shoal import --from unix:///var/run/docker.sock\n  shoal import --from tcp://192.0.2.1:2375 --apply",
		Args: func(cmd *cobra.Command, args []string) error {
			if len(args) > 0 { // 'docker import' is of images
				return cli.UsageError(cmd, fmt.Errorf("%s takes no arguments: it copies a swarm. To load an image, use 'shoal image load'", cmd.CommandPath()))
			}
			return nil
		},
		RunE: func(cmd *cobra.Command, _ []string) error {
			if from == "" {
				return cli.UsageError(cmd, errors.New("no swarm given: name the socket of one of its managers with --from, like unix:///var/run/docker.sock"))
			}
			s, err := stack.ReadSwarm(cmd.Context(), from)
			if err != nil {
				return err
			}
			plan, err := stack.NewPlan(cmd.Context(), c.API(), s.Objects, stack.Settings{Resolve: stack.ResolveNever, Import: true})
			if err != nil {
				return err
			}
			plan.Warnings = append(s.Warnings, plan.Warnings...)
			for _, w := range plan.Warnings {
				fmt.Fprintln(c.Err, "warning:", w)
			}
			if !apply {
				if err := showPlan(c, plan.Changes); err != nil {
					return err
				}
				if plan.Changed() {
					fmt.Fprintln(c.Err, "Nothing was changed: use --apply to make the changes")
				}
				return nil
			}
			skipped := slices.DeleteFunc(slices.Clone(plan.Changes), func(ch stack.Change) bool { return ch.Action != stack.Skip })
			for _, ch := range skipped {
				fmt.Fprintf(c.Err, "warning: skipped %s %s: %s\n", ch.Kind, ch.Name, strings.Join(ch.Fields, "; "))
			}
			err = applyPlan(cmd.Context(), c, plan, detach, quiet)
			if err == nil && len(skipped) > 0 {
				err = fmt.Errorf("%d objects were skipped: see the warnings above", len(skipped))
				if len(skipped) == 1 {
					err = errors.New("1 object was skipped: see the warning above")
				}
			}
			return err
		}}
	f := cmd.Flags()
	f.StringVar(&from, "from", "", "address of Docker on a manager of the swarm, in the format of $DOCKER_HOST")
	f.BoolVar(&apply, "apply", false, "create the objects (default: only show them)")
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the services to converge")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	c.OutputFlag(cmd, "json")
	return cmd
}
