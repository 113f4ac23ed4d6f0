package clustercmd

import (
	"fmt"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/uicmd"
	"github.com/shoalnet/shoal/internal/base/shellcmd"
	"github.com/shoalnet/shoal/spec"
)

// joinCommand is what to type on a node that is to join.
func joinCommand(token, addr string) string {
	return fmt.Sprintf("shoal join --token %s %s", token, shellcmd.Quote(short(addr)))
}

func tokenCmd(c *cli.Env) *cobra.Command {
	g := cli.Group("token", "Show or rotate the tokens that nodes join with", nil, tokenShow(c), tokenRotate(c), uicmd.Token(c))
	g.Example = "  shoal token show worker\n  shoal token rotate manager"
	return g
}

var roles = []string{spec.RoleWorker, spec.RoleManager}

// oneRole is the argument of the token commands.
func oneRole(cmd *cobra.Command, args []string) error {
	if len(args) == 1 && (args[0] == spec.RoleWorker || args[0] == spec.RoleManager) {
		return nil
	}
	if len(args) == 1 {
		return cli.UsageError(cmd, fmt.Errorf("role %q: use worker or manager: %s", args[0], cmd.UseLine()))
	}
	return cli.Exactly(1)(cmd, args)
}

func tokenShow(c *cli.Env) *cobra.Command {
	var quiet bool
	cmd := &cobra.Command{Use: "show worker|manager", Short: "Show the command that joins a node to the cluster", Args: oneRole, ValidArgs: roles,
		Example: "  shoal token show worker\n  shoal token show -q manager     # only the token",
		RunE: func(cmd *cobra.Command, args []string) error {
			resp, err := c.Control().ShowToken(cmd.Context(), &shoalv1.ShowTokenRequest{Role: args[0]})
			if err != nil {
				return err
			}
			return printToken(c, resp, args[0], quiet)
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display the token")
	c.OutputFlag(cmd, "json")
	return cmd
}

func printToken(c *cli.Env, m *shoalv1.ShowTokenResponse, role string, quiet bool) error {
	host := ""
	if len(m.GetEntrances()) > 0 {
		host = short(m.GetEntrances()[0])
	} else if len(m.Managers) > 0 {
		host = short(api.OuterAddr(m.Managers[0]))
	}
	switch {
	case c.Output == "json":
		return c.JSON(map[string]any{"role": role, "token": m.Token, "since_ms": m.SinceMs, "manager": host})
	case quiet || host == "":
		fmt.Fprintln(c.Out, m.Token)
	default:
		fmt.Fprintf(cli.Paragraphs(c.Out), "To add a %s, start its agent and run on it:\n\n    %s\n", role, joinCommand(m.Token, host))
	}
	return nil
}

func tokenRotate(c *cli.Env) *cobra.Command {
	var quiet bool
	cmd := &cobra.Command{Use: "rotate worker|manager", Short: "Replace a join token; the old one becomes invalid", Args: oneRole, ValidArgs: roles,
		Example: "  shoal token rotate worker\n  shoal token rotate -q manager     # prints only the token",
		Long: `Rotate creates a new join token for a role. The old token becomes invalid. Nodes that joined
with it stay in the cluster.`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if _, err := c.Control().RotateToken(cmd.Context(), &shoalv1.RotateTokenRequest{Role: args[0]}); err != nil {
				return err
			}
			resp, err := c.Control().ShowToken(cmd.Context(), &shoalv1.ShowTokenRequest{Role: args[0]})
			if err != nil {
				return err
			}
			return printToken(c, resp, args[0], quiet)
		}}
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "only display the new token")
	c.OutputFlag(cmd, "json")
	return cmd
}
