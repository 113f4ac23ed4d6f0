// Package routecmd holds the commands of 'shoal route': routes, their certificates and their settings.
package routecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// renewWait is how long 'route renew' waits for the CA.
const renewWait = 2 * time.Minute

// New returns the command 'route'.
func New(c *cli.Env) *cobra.Command {
	cmd := cli.Group("route", "Manage routes and their certificates", []string{"routes"},
		list(c), inspect(c), renew(c), config(c), authority(c), convert(c))
	cmd.Long = `A route sends HTTP and HTTPS requests to a service by host name and path. Add routes with
'shoal svc create --route' or 'shoal svc update --route-add'.`
	cmd.Example = "  shoal svc update --route-add shop.example.com:8000 shop\n  shoal route ls"
	return cmd
}

// hosts lists the hosts of routes, for the shell.
func hosts(c *cli.Env) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context) (client.Names, error) {
		resp, err := c.API().Routes(ctx, &shoalv1.ListRoutesRequest{})
		names := client.Names{}
		for _, r := range resp.GetRoutes() {
			names[r.Route.Host] = r.Route.Host
		}
		return names, err
	})
}

func renew(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "renew HOST [HOST...]", Short: "Order a new certificate now", Args: cli.AtLeast(1),
		Long: `Renew orders a certificate with a new key, and waits until the proxy's nodes have it. Shoal
renews certificates and retries failed orders by itself. Use this command after you have
corrected a host's DNS record, or to replace a key.`,
		Example:           "  shoal route renew shop.example.com",
		ValidArgsFunction: hosts(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ForEach(args, func(arg string) error { return renewHost(cmd.Context(), c, arg) })
		},
	}
}

func renewHost(ctx context.Context, c *cli.Env, arg string) error {
	r, err := spec.ParseRouteName(arg)
	if err != nil {
		return err
	}
	if _, err := c.Control().RenewRoute(ctx, &shoalv1.RenewRouteRequest{Host: r.Host}); err != nil {
		return err
	}
	resp, err := c.API().AwaitRoutes(ctx, &shoalv1.ListRoutesRequest{Host: r.Host}, renewWait)
	for host, info := range client.Certificates(resp.GetRoutes()) {
		switch {
		case info.Message != "":
			err = errors.Join(err, fmt.Errorf("%s has no new certificate yet: %s", host, info.Message))
		case len(info.Behind) > 0:
			err = errors.Join(err, fmt.Errorf("the new certificate of %s hasn't reached %s", host, spec.Few(info.Behind)))
		}
	}
	return err
}

func authority(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "ca", Short: "Print the certificate of the cluster's CA for routes", Args: cli.Exactly(0),
		Long: `Ca prints the PEM certificate that clients must trust for routes with internal names, and for
those with issuer=cluster. This CA has nothing to do with that of the nodes ('shoal ca').`,
		Example: "  shoal route ca > routes-ca.pem\n  curl --cacert routes-ca.pem https://shop.internal/",
		RunE: func(cmd *cobra.Command, _ []string) error {
			resp, err := c.Control().ShowRouteCA(cmd.Context(), &shoalv1.ShowRouteCARequest{})
			if err != nil {
				return err
			}
			_, err = fmt.Fprint(c.Data(), resp.Certificate)
			return err
		},
	}
}
