package servicecmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/converge"
	"github.com/shoalnet/shoal/cmd/shoal/internal/serviceflags"
	"github.com/shoalnet/shoal/spec"
)

func svcCreate(c *cli.Env) *cobra.Command {
	var flags *serviceflags.Flags
	var detach, quiet bool
	cmd := &cobra.Command{
		Use: "create [flags] IMAGE|-- [COMMAND] [ARG...]", Short: "Create a service", Args: cobra.ArbitraryArgs,
		Long: `Create makes a service from an image or, after --, from a program that is installed on
the nodes. It pins the image to its current digest, so that all replicas run the same
version, and waits until the replicas are running.

With --attach the service runs nothing. Its backends are the containers of Docker, podman
or nerdctl on its networks that have the labels.

With --backend it runs nothing either. It gives servers outside of the cluster a name and
a virtual IP, and waits until one of them accepts connections.`,
		Example: `  shoal svc create --name web --replicas 3 --network app nginx
  shoal svc create --name web --replicas 3 --network app -- nginx -g 'daemon off;'
  shoal svc create --name db --network app --constraint node.labels.disk==ssd -- postgres -D /data
  shoal svc create --name web --replicas 3 --network app --publish 8080:80 -- nginx -g 'daemon off;'
  shoal svc create --name shop --network app --attach label=app=shop
  shoal svc create --name db --network app --backend 192.0.2.7:5432 --backend 192.0.2.8:5432`,
		RunE: func(cmd *cobra.Command, args []string) error {
			req, err := flags.Service(args)
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			if req.Name == "" {
				req.Name = "svc-" + spec.NewID()[:6]
			}
			if err := c.API().Link(cmd.Context(), req.Task, req.Name, req.Networks); err != nil {
				return err
			}
			if err := flags.PinImage(cmd.Context(), req, args); err != nil {
				return err
			}
			svc, err := c.API().CreateService(cmd.Context(), req)
			if err != nil {
				return err
			}
			fmt.Fprintln(c.Out, svc.Id)
			converge.WarnOfChange(c, svc)
			converge.WarnOfAutoRebalance(c, req)
			if detach {
				return nil
			}
			return converge.Service(cmd.Context(), c, svc, quiet)
		},
	}
	f := cmd.Flags()
	f.SetInterspersed(false) // what follows the program is the program's, as in Docker
	f.BoolVarP(&detach, "detach", "d", false, "exit immediately instead of waiting for the service to converge")
	f.BoolVarP(&quiet, "quiet", "q", false, "suppress progress output")
	flags = serviceflags.Add(cmd, serviceflags.Create, c.API)
	return cmd
}
