package servicecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/convert"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/feature/docker"
)

func svcInspect(c *cli.Env) *cobra.Command {
	var people bool
	cmd := &cobra.Command{Use: "inspect SERVICE [SERVICE...]", Short: "Display detailed information on services", Args: cli.AtLeast(1),
		ValidArgsFunction: c.Complete(c.ServiceNames),
		RunE: func(cmd *cobra.Command, args []string) error {
			svcs, err := c.Services(cmd.Context(), args...)
			if err != nil {
				return err
			}
			type full struct {
				view.ServiceJSON
				Faults []view.NodeFault  `json:"faults,omitempty"` // what nodes can't do for it now
				Kernel []view.NodeKernel `json:"kernel"`           // read from each live node now
			}
			all, nets, err := c.Networks(cmd.Context())
			if err != nil {
				return err
			}
			if people {
				for i, s := range svcs {
					if i > 0 {
						fmt.Fprintln(c.Out)
					}
					if err := view.PrettyService(c.Out, s, nets); err != nil {
						return err
					}
				}
				return nil
			}
			js, err := convert.EachOrError(svcs, func(s *shoalv1.Service) (full, error) {
				v, err := view.ToServiceJSON(s, nets)
				if err != nil {
					return full{}, err
				}
				k, err := view.Kernel(cmd.Context(), c, s.Id, nets)
				return full{v, view.NodeFaults(s.Faults), k}, err
			})
			if err != nil {
				return err
			}
			return output.Inspected(c, cmd, js, func(i int) (docker.Object, error) { return docker.ServiceView(svcs[i], all) })
		}}
	output.InspectFlags(c, cmd)
	cmd.Flags().BoolVar(&people, "pretty", false, "print the information in a human friendly format")
	return cmd
}
