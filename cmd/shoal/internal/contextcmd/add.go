package contextcmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/contexts"
	"github.com/shoalnet/shoal/internal/base/textfile"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/peer"
)

// maxInvitation is far more than an invitation has, in bytes.
const maxInvitation = 64 << 10

func add(c *cli.Env) *cobra.Command {
	var addrs []string
	cmd := &cobra.Command{
		Use: "add NAME INVITATION|ssh://HOST...", Short: "Add a context", Aliases: []string{"create"}, Args: cli.AtLeast(2),
		Long: `Add saves how to reach a cluster. With an invitation of 'shoal user create' it makes a key,
which never leaves this machine. INVITATION - reads it from standard input. A credential
works in its place.

With ssh://[USER@]HOST[:PORT][/SOCKET], commands run your own ssh, and use the agent's socket
there. The first context becomes the current one, unless this machine has an agent.`,
		Example: `  shoal context add prod SHOAL-USER-…
  shoal context add --addr shoal.example.com prod - < invitation.txt
  shoal context add lab ssh://root@node1`,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			saved := &contexts.Context{Name: args[0]}
			if _, err := contexts.Load(saved.Name); err == nil {
				return fmt.Errorf("context %s exists already: remove it with %s, or choose another "+
					"name", saved.Name, advice.RemoveContext.For(saved.Name))
			} else if !errors.Is(err, os.ErrNotExist) {
				return err
			}
			saved.Addrs = contexts.ParseAddrs(addrs)
			if !strings.Contains(args[1], "://") {
				err = accept(cmd.Context(), c, saved, strings.Join(args[1:], ""))
			} else if len(addrs) > 0 {
				err = cli.UsageError(cmd, errors.New("--addr is for invitations: give several ssh:// addresses instead"))
			} else {
				err = addSSH(cmd.Context(), c, saved, args[1:])
			}
			if err != nil {
				return err
			}
			return useIfFirst(c, saved.Name)
		},
	}
	cmd.Flags().StringArrayVar(&addrs, "addr", nil,
		"HOST[:PORT] by which this machine reaches a manager, if not by its own address (repeatable)")
	return cmd
}

func accept(ctx context.Context, c *cli.Env, saved *contexts.Context, text string) error {
	if text == "-" {
		b, err := io.ReadAll(io.LimitReader(c.In, maxInvitation))
		if err != nil {
			return fmt.Errorf("read the invitation: %w", err)
		}
		text = textfile.Decode(b)
	}
	if contexts.IsCredential(text) {
		return addCredential(ctx, c, saved, text)
	}
	invitation, err := peer.ParseInvitation(text)
	if err != nil {
		return err
	}
	u, err := saved.Accept(ctx, invitation, c.Err)
	if err == nil {
		sayAdded(c, saved, u)
	}
	return err
}

func sayAdded(c *cli.Env, saved *contexts.Context, u *shoalv1.User) {
	fmt.Fprintf(c.Out, "Added context %s: user %s of cluster %s, with the role %s.\n", saved.Name, u.GetName(), saved.Cluster,
		strings.Join(append([]string{u.GetRole()}, u.GetStacks()...), " for "))
}

// addCredential saves a credential under the name of a context, once the cluster has accepted it.
func addCredential(ctx context.Context, c *cli.Env, named *contexts.Context, text string) error {
	saved, err := contexts.ParseCredential(text)
	if err != nil {
		return err
	}
	saved.Name, saved.Addrs = named.Name, append(named.Addrs, saved.Addrs...)
	if err := saved.Save(); err != nil {
		return err
	}
	login, err := saved.Client(c.Err).Control.ShowLogin(ctx, &shoalv1.ShowLoginRequest{})
	if err != nil {
		_ = contexts.Remove(saved.Name)
		return err
	}
	sayAdded(c, saved, login.User)
	return nil
}

func addSSH(ctx context.Context, c *cli.Env, saved *contexts.Context, urls []string) error {
	for _, text := range urls {
		u, err := contexts.ParseSSH(text)
		if err != nil {
			return err
		}
		saved.SSH = append(saved.SSH, u.String())
	}
	if err := saved.Save(); err != nil {
		return err
	}
	info, err := saved.Client(c.Err).Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		_ = contexts.Remove(saved.Name)
		return err
	}
	if saved, err = contexts.Load(saved.Name); err != nil { // it has the managers now
		return err
	}
	saved.Cluster = info.Cluster
	fmt.Fprintf(c.Out, "Added context %s: node %s of cluster %s.\n", saved.Name, info.GetNode().GetName(),
		cmp.Or(saved.Cluster, "(none)"))
	return saved.Save()
}

// useIfFirst makes a context the current one, unless that would take commands away from another cluster.
func useIfFirst(c *cli.Env, name string) error {
	if _, err := os.Stat(c.Socket); err == nil || contexts.Current() != contexts.Default {
		fmt.Fprintf(c.Out, "Use it with --context %s, or %s.\n", name, advice.UseContext.For(name))
		return nil
	}
	if err := contexts.Use(name); err != nil {
		return err
	}
	fmt.Fprintln(c.Out, "It is the current context.")
	warnOverridden(c, name)
	return nil
}
