package usercmd

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/client"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/spec"
)

var roles = []string{spec.RoleView, spec.RoleDeploy, spec.RoleAdmin}

// settings are the flags that create and update share.
type settings struct {
	role           string
	stacks, grants []string
	expires        time.Duration
	quiet          bool
}

// declare adds the flags. Those of lists get a suffix.
func (s *settings) declare(cmd *cobra.Command, role, suffix string) {
	f := cmd.Flags()
	f.StringVar(&s.role, "role", role, "what the user may do: view, deploy or admin")
	f.StringSliceVar(&s.stacks, "stack"+suffix, nil, "stack that the role deploy may change (repeatable)")
	f.StringArrayVar(&s.grants, "grant"+suffix, nil, "let the role deploy use more, like network=proxy or "+
		"bind=/srv/shop:ro (repeatable); kinds: "+strings.Join(spec.GrantKinds(), ", "))
	f.DurationVar(&s.expires, "expires", 24*time.Hour, "time for which the invitation works")
	f.BoolVarP(&s.quiet, "quiet", "q", false, "only print the invitation")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(roles, cobra.ShellCompDirectiveNoFileComp))
}

func (s *settings) check(u *shoalv1.User) error {
	if s.expires < time.Millisecond {
		return fmt.Errorf("--expires %s: use a positive time, like 30m or 48h", s.expires)
	}
	return api.ToUser(u).Validate()
}

func (s *settings) printInvitation(c *cli.Env, u *shoalv1.User, invitation string) {
	if s.quiet {
		fmt.Fprintln(c.Out, invitation)
		return
	}
	fmt.Fprintf(c.Out, "User %s has the role %s. Its invitation works once, until %s:\n\n    shoal context add NAME %s\n\n",
		u.Name, u.Role, time.UnixMilli(u.InvitationEndMs).Format("2006-01-02 15:04 MST"), invitation)
}

func create(c *cli.Env) *cobra.Command {
	var s settings
	cmd := &cobra.Command{
		Use: "create NAME", Short: "Create a user, and print an invitation", Args: cli.Exactly(1),
		Long: `Create adds a user, and prints an invitation for 'shoal context add' on the user's machine.

  view     reads, but no values of secrets, configs or variables, no logs and no tokens
  deploy   also changes the stacks of --stack, reads their logs, and enters their tasks
  admin    does everything`,
		Example: `  shoal user create shop-team --role deploy --stack shop
  shoal user create alice --role admin --expires 1h
  shoal user create -q blog-ci --role deploy --stack blog --grant network=proxy`,
		RunE: func(cmd *cobra.Command, args []string) error {
			u := &shoalv1.User{Name: args[0], Role: strings.ToLower(s.role), Stacks: s.stacks, Grants: s.grants}
			if err := s.check(u); err != nil {
				return cli.UsageError(cmd, err)
			}
			req := &shoalv1.CreateUserRequest{User: u, ExpiresMs: s.expires.Milliseconds()}
			resp, err := c.Control().CreateUser(cmd.Context(), connect.NewRequest(req))
			if err == nil {
				s.printInvitation(c, resp.Msg.User, resp.Msg.Invitation)
			}
			return err
		},
	}
	s.declare(cmd, spec.RoleView, "")
	return cmd
}

func update(c *cli.Env) *cobra.Command {
	var s settings
	var oldStacks, oldGrants []string
	req := &shoalv1.UpdateUserRequest{}
	cmd := &cobra.Command{
		Use: "update USER", Short: "Change a user's rights or keys", Args: cli.Exactly(1), ValidArgsFunction: names(c),
		Long: `Update changes a user. New rights apply at once, and end what the user has open. Another
role than deploy takes the stacks and grants away. Running services keep what they have.`,
		Example: `  shoal user update --stack-add shop-staging --grant-add network=proxy shop-team
  shoal user update --invite shop-team    # for another machine
  shoal user update --key-rm k3v9x2m1p0qa shop-team`,
		RunE: func(cmd *cobra.Command, args []string) error {
			if s.role == "" && !req.Invite && len(slices.Concat(s.stacks, s.grants, oldStacks, oldGrants, req.RemoveKeys)) == 0 {
				return cli.UsageError(cmd, cli.ErrNoChange)
			}
			if cmd.Flags().Changed("expires") && !req.Invite {
				return cli.UsageError(cmd, errors.New("--expires is for a new invitation: add --invite"))
			}
			found, err := find(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			u := found[0]
			if err := s.change(u, oldStacks, oldGrants); err != nil {
				return cli.UsageError(cmd, err)
			}
			for _, ref := range req.RemoveKeys {
				for _, k := range u.Keys {
					c.Found("key", ref, k.Id, k.Device)
				}
			}
			req.Ref, req.Version, req.User, req.ExpiresMs = u.Id, u.Version, u, s.expires.Milliseconds()
			resp, err := c.Control().UpdateUser(cmd.Context(), connect.NewRequest(req))
			if err == nil && req.Invite {
				s.printInvitation(c, resp.Msg.User, resp.Msg.Invitation)
			} else if err == nil && !s.quiet {
				fmt.Fprintln(c.Out, args[0])
			}
			return err
		},
	}
	s.declare(cmd, "", "-add")
	f := cmd.Flags()
	f.StringSliceVar(&oldStacks, "stack-rm", nil, "take a stack away (repeatable)")
	f.StringArrayVar(&oldGrants, "grant-rm", nil, "take a grant away (repeatable)")
	f.BoolVar(&req.Invite, "invite", false, "print an invitation for one more machine, in the place of an unused one")
	f.StringArrayVar(&req.RemoveKeys, "key-rm", nil, "remove the key of a machine, by its ID (repeatable)")
	return cmd
}

// change applies the flags of update. It fails for something to take away that the user lacks: that may be a typo.
func (s *settings) change(u *shoalv1.User, oldStacks, oldGrants []string) error {
	for i, text := range oldGrants {
		g, err := spec.ParseGrant(text)
		if err != nil {
			return err
		}
		oldGrants[i] = g.String()
	}
	if lacks := slices.Concat(client.Without(oldStacks, u.Stacks), client.Without(oldGrants, u.Grants)); len(lacks) > 0 {
		return fmt.Errorf("user %s doesn't have %s: see 'shoal user inspect %[1]s'", u.Name, strings.Join(lacks, ", "))
	}
	if s.role != "" {
		if u.Role = strings.ToLower(s.role); u.Role != spec.RoleDeploy {
			u.Stacks, u.Grants = nil, nil
		}
	}
	u.Stacks = client.With(client.Without(u.Stacks, oldStacks), s.stacks)
	u.Grants = client.With(client.Without(u.Grants, oldGrants), s.grants)
	return s.check(u)
}
