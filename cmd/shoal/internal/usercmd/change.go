package usercmd

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/contexts"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

var roles = []string{spec.RoleView, spec.RoleDeploy, spec.RoleAdmin}

// settings are the flags that create and update share.
type settings struct {
	role           string
	stacks, grants []string
	expires        time.Duration
	quiet          bool
	quota          []string
	credential     bool
	addrs          []string

	key *contexts.Context // of the new credential
}

// declare adds the flags. Those of lists get a suffix.
func (s *settings) declare(cmd *cobra.Command, role, suffix string) {
	f := cmd.Flags()
	f.StringVar(&s.role, "role", role, "what the user may do: view, deploy or admin")
	f.StringSliceVar(&s.stacks, "stack"+suffix, nil, "stack that the role deploy may change; * stands for any characters (repeatable)")
	f.StringArrayVar(&s.grants, "grant"+suffix, nil, "let the role deploy use more, like network=proxy or "+
		"bind=/srv/shop:ro (repeatable); kinds: "+strings.Join(spec.GrantKinds(), ", "))
	f.StringSliceVar(&s.quota, "quota", nil, "most that the user's stacks may have together, like cpus=4,memory=8g; kinds: "+
		strings.Join(spec.QuotaKinds(), ", "))
	f.BoolVar(&s.credential, "credential", false, "print a credential for a pipeline, which works until it expires")
	f.StringArrayVar(&s.addrs, "addr", nil, "HOST[:PORT] by which the pipeline reaches a manager, if not by its own address (repeatable)")
	f.DurationVar(&s.expires, "expires", 24*time.Hour, "time for which the invitation works; a credential works for 90 days by default")
	f.BoolVarP(&s.quiet, "quiet", "q", false, "only print the invitation or the credential")
	_ = cmd.RegisterFlagCompletionFunc("role", cobra.FixedCompletions(roles, cobra.ShellCompDirectiveNoFileComp))
}

func (s *settings) check(u *shoalv1.User) error {
	if s.expires < time.Millisecond {
		return fmt.Errorf("--expires %s: use a positive time, like 30m or 48h", s.expires)
	}
	if len(s.addrs) > 0 && !s.credential {
		return errors.New("--addr is for a credential: add --credential, or give the address to 'shoal context add'")
	}
	return api.ToUser(u).Validate()
}

// prepare returns the request for a credential, if one is asked for.
func (s *settings) prepare(cmd *cobra.Command) (req *shoalv1.CredentialRequest, err error) {
	if !s.credential {
		return nil, nil
	}
	if req = new(shoalv1.CredentialRequest); cmd.Flags().Changed("expires") {
		req.ExpiresMs = s.expires.Milliseconds()
	}
	s.key, req.Csr, err = contexts.NewCredential(contexts.ParseAddrs(s.addrs))
	return req, err
}

func (s *settings) printCredential(c *cli.Env, login *shoalv1.Login) error {
	keys := login.GetUser().GetKeys()
	if len(keys) == 0 {
		return errors.New("the leader has made no credential: run 'shoal user update --credential'")
	}
	if s.quiet {
		fmt.Fprintln(c.Out, s.key.Credential(login))
		return nil
	}
	u, key := login.User, keys[len(keys)-1]
	fmt.Fprintf(cli.Paragraphs(c.Out), "User %s has the role %s. Keep this credential secret, and set $SHOAL_CONTEXT to it:\n\n%s\n\n"+
		"It works until %s, or until %s.\n",
		u.Name, u.Role, s.key.Credential(login), time.UnixMilli(key.EndMs).Format("2006-01-02 15:04 MST"),
		advice.EndCredential.For(key.GetId(), u.GetName()))
	return nil
}

func (s *settings) printInvitation(c *cli.Env, u *shoalv1.User, invitation string) {
	if s.quiet {
		fmt.Fprintln(c.Out, invitation)
		return
	}
	fmt.Fprintf(cli.Paragraphs(c.Out), "User %s has the role %s. Its invitation works once, until %s:\n\n    shoal context add NAME %s\n\n",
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
  shoal user create blog-team --role deploy --stack blog --grant network=proxy --quota replicas=20
  shoal user create -q --credential review-ci --role deploy --stack 'shop-pr-*'`,
		RunE: func(cmd *cobra.Command, args []string) error {
			u := &shoalv1.User{Name: args[0], Role: strings.ToLower(s.role), Stacks: s.stacks, Grants: s.grants}
			var err error
			if u.Quota, err = parseQuota(s.quota); err == nil {
				err = s.check(u)
			}
			if err != nil {
				return cli.UsageError(cmd, err)
			}
			req := &shoalv1.CreateUserRequest{User: u, ExpiresMs: s.expires.Milliseconds()}
			req.Credential, err = s.prepare(cmd)
			if err != nil {
				return err
			}
			resp, err := c.Control().CreateUser(cmd.Context(), req)
			if err == nil && s.credential {
				return s.printCredential(c, resp.Credential)
			} else if err == nil {
				s.printInvitation(c, resp.User, resp.Invitation)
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
role than deploy takes stacks, grants and quota away. Running services keep what they have.`,
		Example: `  shoal user update --stack-add shop-staging --grant-add network=proxy shop-team
  shoal user update --quota cpus=8,memory=16g shop-team
  shoal user update --invite shop-team    # for another machine
  shoal user update --key-rm k3v9x2m1p0qa shop-team`,
		RunE: func(cmd *cobra.Command, args []string) error {
			lists := slices.Concat(s.stacks, s.grants, s.quota, oldStacks, oldGrants, req.RemoveKeys, req.RemoveQuota)
			switch {
			case s.role == "" && !req.Invite && !s.credential && len(lists) == 0:
				return cli.UsageError(cmd, cli.ErrNoChange)
			case req.Invite && s.credential:
				return cli.UsageError(cmd, errors.New("--invite and --credential each print a secret: use one at a time"))
			case cmd.Flags().Changed("expires") && !req.Invite && !s.credential:
				return cli.UsageError(cmd, errors.New("--expires is for a new invitation or credential: add --invite or --credential"))
			}
			found, err := find(cmd.Context(), c, args[0])
			if err != nil {
				return err
			}
			u := found[0]
			if err := s.change(u, req, oldStacks, oldGrants); err != nil {
				return cli.UsageError(cmd, err)
			}
			req.Credential, err = s.prepare(cmd)
			if err != nil {
				return err
			}
			for _, ref := range req.RemoveKeys {
				for _, k := range u.Keys {
					c.Found("key", ref, k.Id, k.Device)
				}
			}
			req.Ref, req.Version, req.User, req.ExpiresMs = u.Id, u.Version, u, s.expires.Milliseconds()
			resp, err := c.Control().UpdateUser(cmd.Context(), req)
			if err == nil && s.credential {
				return s.printCredential(c, resp.Credential)
			} else if err == nil && req.Invite {
				s.printInvitation(c, resp.User, resp.Invitation)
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
	f.StringSliceVar(&req.RemoveQuota, "quota-rm", nil, "lift a quota, by its kind (repeatable)")
	f.BoolVar(&req.Invite, "invite", false, "print an invitation for one more machine, in the place of an unused one")
	f.StringArrayVar(&req.RemoveKeys, "key-rm", nil, "remove the key of a machine or a credential, by its ID (repeatable)")
	return cmd
}

// change applies the flags of update. It fails for something to take away that the user lacks: that may be a typo.
func (s *settings) change(u *shoalv1.User, req *shoalv1.UpdateUserRequest, oldStacks, oldGrants []string) (err error) {
	if req.SetQuota, err = parseQuota(s.quota); err != nil {
		return err
	}
	for i, text := range oldGrants {
		g, err := spec.ParseGrant(text)
		if err != nil {
			return err
		}
		oldGrants[i] = g.String()
	}
	if lacks := slices.Concat(client.Without(oldStacks, u.Stacks), client.Without(oldGrants, u.Grants),
		client.Without(req.RemoveQuota, slices.Collect(maps.Keys(u.Quota)))); len(lacks) > 0 {
		return fmt.Errorf("user %s doesn't have %s: see 'shoal user inspect %[1]s'", u.Name, strings.Join(lacks, ", "))
	}
	if s.role != "" {
		if u.Role = strings.ToLower(s.role); u.Role != spec.RoleDeploy {
			u.Stacks, u.Grants = nil, nil
		}
	}
	u.Quota = req.SetQuota // the managers keep the other kinds
	u.Stacks = client.With(client.Without(u.Stacks, oldStacks), s.stacks)
	u.Grants = client.With(client.Without(u.Grants, oldGrants), s.grants)
	return s.check(u)
}
