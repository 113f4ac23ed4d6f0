package servicecmd

import (
	"fmt"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/spec"
)

// canaryFlags are the flags of 'svc update' that make it a canary. They concern one update, and are no settings of
// the service.
type canaryFlags struct{ percent, auto string }

func (cf *canaryFlags) declare(f *pflag.FlagSet) {
	f.StringVar(&cf.percent, "canary", "", "start the new version beside the old one with this share of the traffic, "+
		"like 10%, or change that share")
	f.StringVar(&cf.auto, "canary-auto", "", "compare the errors of both versions for this time, like 5m, "+
		"and then promote the canary or roll it back (0: decide yourself)")
}

// request returns what the flags ask for; nil without them.
func (cf *canaryFlags) request(f *pflag.FlagSet) (r *spec.CanaryRequest, err error) {
	if !f.Changed("canary") && !f.Changed("canary-auto") {
		return nil, nil
	}
	r = &spec.CanaryRequest{}
	if f.Changed("canary") {
		if r.Percent, err = spec.ParseCanaryPercent(cf.percent); err != nil {
			return nil, fmt.Errorf("--canary: %w", err)
		}
	}
	if f.Changed("canary-auto") {
		if r.Auto, err = spec.ParseCanaryAuto(cf.auto); err != nil {
			return nil, fmt.Errorf("--canary-auto: %w", err)
		}
	}
	return r, nil
}

func svcPromote(c *cli.Env) *cobra.Command {
	var detach, quiet bool
	cmd := &cobra.Command{Use: "promote SERVICE", Short: "Update all replicas to the version of the service's canary",
		Args: cli.Exactly(1),
		Long: `Promote finishes an update that 'shoal svc update --canary' began. The canary's replicas stay,
and the old replicas are replaced by the service's update policy.`,
		Example:           "  shoal svc update --canary 10% --image shop:2 shop\n  shoal svc promote shop",
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := c.API().Promote(cmd.Context(), args[0])
			if err != nil {
				return err
			}
			c.FoundService(args[0], s)
			fmt.Fprintln(c.Out, s.GetSpec().GetName())
			if detach {
				return nil
			}
			return converge.Service(cmd.Context(), c, s, quiet)
		}}
	cmd.Flags().BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	return cmd
}
