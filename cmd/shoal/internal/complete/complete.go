// Package complete offers the names of a cluster's objects to the shell. Its functions take a function that returns
// the agent's client, because the socket is known only after the command line is parsed.
package complete

import (
	"context"
	"slices"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// A Lister returns names by their IDs.
type Lister func(context.Context, *client.Client) (client.Names, error)

// Names completes the names that list returns, except for those that the command line has already.
func Names(agent func() *client.Client, list Lister) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		m, err := list(cmd.Context(), agent())
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		var out []string
		for _, n := range m {
			if !slices.Contains(args, n) {
				out = append(out, n)
			}
		}
		slices.Sort(out)
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

// Networks completes the names of networks.
func Networks(agent func() *client.Client) cobra.CompletionFunc {
	return Names(agent, func(ctx context.Context, c *client.Client) (client.Names, error) {
		_, names, err := c.Networks(ctx)
		return names, err
	})
}

// Blobs completes the names of secrets or of configs.
func Blobs(agent func() *client.Client, kind spec.BlobKind) cobra.CompletionFunc {
	return func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
		blobs, _ := agent().Blobs(cmd.Context(), kind) // without an answer nothing is offered
		var out []string
		for _, b := range blobs {
			out = append(out, b.Name)
		}
		return out, cobra.ShellCompDirectiveNoFileComp
	}
}

// OfService completes the values of the service that the first argument names.
func OfService(agent func() *client.Client, values func(context.Context, *shoalv1.Service) []string) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, _ string) ([]string, cobra.ShellCompDirective) {
		if len(args) == 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		svcs, err := agent().Services(cmd.Context(), args[0])
		if err != nil {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return values(cmd.Context(), svcs[0]), cobra.ShellCompDirectiveNoFileComp
	}
}

// NetworksOfService completes the networks of the service that the first argument names.
func NetworksOfService(agent func() *client.Client) cobra.CompletionFunc {
	return OfService(agent, func(ctx context.Context, s *shoalv1.Service) (out []string) {
		_, names, _ := agent().Networks(ctx) // without an answer the IDs are offered
		for _, a := range s.GetSpec().GetNetworks() {
			out = append(out, names.Of(a.Network))
		}
		return out
	})
}
