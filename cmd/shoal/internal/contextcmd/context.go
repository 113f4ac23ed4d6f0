// Package contextcmd implements 'shoal context', and the other end of contexts that use ssh.
package contextcmd

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/contexts"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
)

// Commands returns 'context' and 'dial-stdio'.
func Commands(c *cli.Env) []*cobra.Command {
	cmd := cli.Group("context", "Manage the clusters that this machine works with", nil,
		add(c), list(c), use(c), docker(c), remove(c))
	cmd.Example = "  shoal context add prod SHOAL-USER-…\n  shoal context ls"
	return []*cobra.Command{cmd, dialStdio(c)}
}

// row is the JSON form of a context.
type row struct {
	Name      string   `json:"name"`
	Current   bool     `json:"current"`
	User      string   `json:"user"`
	Cluster   string   `json:"cluster"`
	Endpoints []string `json:"endpoints"`
	Error     string   `json:"error,omitempty"`
}

func list(c *cli.Env) *cobra.Command {
	name := func(r row) string { return r.Name }
	l := &output.Listing[row]{
		ID: name, JSON: func(r row) (any, error) { return r, nil },
		Filters: map[string]func(row, string) bool{"name": func(r row, v string) bool { return strings.Contains(r.Name, v) }},
		Columns: []output.Column[row]{
			{Head: "NAME", Text: name},
			{Head: "CURRENT", Text: func(r row) string { return map[bool]string{true: "*"}[r.Current] }},
			{Head: "USER", Text: func(r row) string { return cmp.Or(r.User, "-") }},
			{Head: "CLUSTER", Text: func(r row) string { return cmp.Or(r.Cluster, "-") }},
			{Head: "ENDPOINTS", Text: func(r row) string { return cmp.Or(r.Error, strings.Join(r.Endpoints, ",")) }},
		},
	}
	cmd := &cobra.Command{
		Use: "ls", Short: "List contexts", Aliases: []string{"list"}, Args: cli.Exactly(0), Example: "  shoal context ls",
		RunE: func(cmd *cobra.Command, _ []string) error {
			rows := []row{{Name: contexts.Default, Endpoints: []string{c.Socket}}}
			for _, name := range contexts.Names() {
				if saved, err := contexts.Load(name); err != nil {
					rows = append(rows, row{Name: name, Endpoints: []string{}, Error: err.Error()})
				} else {
					rows = append(rows, row{Name: name, User: saved.User, Cluster: saved.Cluster, Endpoints: saved.Endpoints()})
				}
			}
			if i := slices.IndexFunc(rows, func(r row) bool { return r.Name == c.Context() }); i >= 0 {
				rows[i].Current = true
			}
			return l.Print(c, cmd, rows)
		},
	}
	l.AddFlags(c, cmd)
	return cmd
}

func use(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "use CONTEXT", Short: "Set the current context", Args: cli.Exactly(1), ValidArgsFunction: cli.ContextNames,
		Example: "  shoal context use prod\n  shoal context use default    # this machine's own agent",
		RunE: func(_ *cobra.Command, args []string) error {
			if err := contexts.Use(args[0]); err != nil {
				return err
			}
			fmt.Fprintln(c.Out, args[0])
			warnOverridden(c, args[0])
			return nil
		},
	}
}

func warnOverridden(c *cli.Env, current string) {
	if c.Context() != current {
		fmt.Fprintf(c.Err, "warning: commands use context %s while $SHOAL_CONTEXT or $SHOAL_SOCKET is set\n", c.Context())
	}
}

func docker(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "docker CONTEXT", Short: "Give the docker command a context with the same identity", Args: cli.Exactly(1),
		Long: `Docker creates a context of the same name for the docker command. That knows one manager.
Each shoal command in the context renews its certificate, and moves it to a manager that answers.`,
		Example:           "  shoal context docker prod\n  docker --context prod service ls",
		ValidArgsFunction: cli.ContextNames,
		RunE: func(cmd *cobra.Command, args []string) error {
			saved, err := contexts.Load(args[0])
			if err != nil {
				return err
			}
			if len(saved.SSH) > 0 {
				return fmt.Errorf("context %s uses ssh, which Docker does itself: run 'docker context create %[1]s "+
					"--docker host=ssh://HOST/run/shoal/docker.sock'", saved.Name)
			}
			if err := saved.CheckDocker(); err != nil {
				return err
			}
			if err := saved.ForDocker(cmd.Context(), c.Err); err != nil {
				return err
			}
			fmt.Fprintln(c.Out, saved.Name)
			return nil
		},
	}
}

func remove(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rm CONTEXT [CONTEXT...]", Short: "Remove contexts, with their keys", Aliases: []string{"remove"},
		Args: cli.AtLeast(1), ValidArgsFunction: cli.ContextNames, Example: "  shoal context rm prod",
		RunE: func(_ *cobra.Command, args []string) error { return c.ForEach(args, contexts.Remove) },
	}
}
