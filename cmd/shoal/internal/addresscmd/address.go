// Package addresscmd implements 'shoal address', which manages floating addresses.
package addresscmd

import (
	"context"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/internal/api/client"
)

// New returns the command 'address'.
func New(c *cli.Env) *cobra.Command {
	cmd := cli.Group("address", "Manage floating addresses", nil,
		create(c), list(c), inspect(c), update(c), move(c), remove(c))
	cmd.Example = "  shoal address create public 192.0.2.100\n  shoal address ls"
	return cmd
}

// names completes the names of addresses.
func names(c *cli.Env) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context) (client.Names, error) {
		all, err := c.Addresses(ctx)
		out := client.Names{}
		for _, a := range all {
			out[a.GetId()] = a.GetName()
		}
		return out, err
	})
}

func remove(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rm ADDRESS [ADDRESS...]", Short: "Remove floating addresses that no service names",
		Aliases: []string{"remove"}, Args: cli.AtLeast(1), ValidArgsFunction: names(c),
		Example: "  shoal address rm public",
		RunE: func(cmd *cobra.Command, args []string) error {
			return c.ForEach(args, func(ref string) error {
				found, err := c.Addresses(cmd.Context(), ref)
				if err != nil {
					return err
				}
				req := &shoalv1.RemoveAddressRequest{Ref: found[0].GetId()}
				_, err = c.Control().RemoveAddress(cmd.Context(), req)
				return err
			})
		},
	}
}
