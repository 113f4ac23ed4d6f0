package cli

import (
	"fmt"

	"github.com/spf13/cobra"
)

// Group returns a command for a noun, with its verbs below it.
func Group(use, short string, aliases []string, sub ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{Use: use, Short: short, Aliases: aliases, Args: UnknownSubcommand, SuggestionsMinimumDistance: 2,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() }}
	cmd.AddCommand(sub...)
	return cmd
}

// Exactly returns a check for n arguments, whose error shows the usage.
func Exactly(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) != n {
			return UsageError(cmd, fmt.Errorf("%s takes %d arguments, but got %d: %s", cmd.CommandPath(), n, len(args), cmd.UseLine()))
		}
		return nil
	}
}

// AtLeast returns a check for n or more arguments, whose error shows the usage.
func AtLeast(n int) cobra.PositionalArgs {
	return func(cmd *cobra.Command, args []string) error {
		if len(args) < n {
			return UsageError(cmd, fmt.Errorf("%s takes at least %d arguments, but got %d: %s", cmd.CommandPath(), n, len(args), cmd.UseLine()))
		}
		return nil
	}
}
