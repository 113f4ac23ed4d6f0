// Package usercmd implements 'shoal user' and 'shoal audit'.
package usercmd

import (
	"cmp"
	"context"
	"strings"
	"time"

	"github.com/spf13/cobra"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/cmd/shoal/internal/cli"
	"github.com/shoalnet/shoal/cmd/shoal/internal/output"
	"github.com/shoalnet/shoal/cmd/shoal/internal/view"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/spec"
)

// Commands returns 'user' and 'audit'.
func Commands(c *cli.Env) []*cobra.Command {
	cmd := cli.Group("user", "Manage users and their roles", nil, create(c), list(c), inspect(c), update(c), remove(c))
	cmd.Example = "  shoal user create shop-team --role deploy --stack shop\n  shoal user ls"
	return []*cobra.Command{cmd, audit(c)}
}

func find(ctx context.Context, c *cli.Env, refs ...string) ([]*shoalv1.User, error) {
	resp, err := c.Control().ListUsers(ctx, &shoalv1.ListUsersRequest{Refs: refs})
	if err != nil {
		return nil, err
	}
	cli.FoundEach(c, "user", refs, resp.Users)
	return resp.Users, nil
}

func names(c *cli.Env) cobra.CompletionFunc {
	return c.Complete(func(ctx context.Context) (client.Names, error) {
		all, err := find(ctx, c)
		out := client.Names{}
		for _, u := range all {
			out[u.Id] = u.Name
		}
		return out, err
	})
}

// userJSON is the JSON form of a user.
type userJSON struct {
	ID            string               `json:"id"`
	Name          string               `json:"name"`
	Role          string               `json:"role"`
	Stacks        []string             `json:"stacks"`
	Grants        []string             `json:"grants"`
	Quota         map[string]quotaJSON `json:"quota"`
	Keys          []keyJSON            `json:"keys"`
	InvitationEnd time.Time            `json:"invitation_expires,omitzero"`
	Created       time.Time            `json:"created"`
}

type keyJSON struct {
	ID         string    `json:"id"`
	Device     string    `json:"device"`
	Created    time.Time `json:"created"`
	End        time.Time `json:"expires"`
	Credential bool      `json:"credential,omitempty"`
}

func toJSON(u *shoalv1.User) userJSON {
	out := userJSON{
		ID: u.Id, Name: u.Name, Role: u.Role, Stacks: append([]string{}, u.Stacks...),
		Grants: append([]string{}, u.Grants...), Quota: quotaOf(u), Keys: []keyJSON{}, Created: view.Instant(u.CreatedMs),
	}
	if u.InvitationEndMs != 0 {
		out.InvitationEnd = view.Instant(u.InvitationEndMs)
	}
	for _, k := range u.Keys {
		id := k.Id[:min(len(k.Id), spec.IDLen)]
		out.Keys = append(out.Keys, keyJSON{id, k.Device, view.Instant(k.CreatedMs), view.Instant(k.EndMs), k.Credential})
	}
	return out
}

func joined(words []string) string { return cmp.Or(strings.Join(words, ","), "-") }

func devices(u *shoalv1.User) string {
	var out []string
	for _, k := range u.Keys {
		out = append(out, k.Device)
	}
	if u.InvitationEndMs > time.Now().UnixMilli() {
		out = append(out, "(invited)")
	} else if u.InvitationEndMs != 0 {
		out = append(out, "(invitation expired)")
	}
	return joined(out)
}

func list(c *cli.Env) *cobra.Command {
	type user = *shoalv1.User
	l := &output.Listing[user]{
		ID: user.GetId, JSON: func(u user) (any, error) { return toJSON(u), nil },
		Filters: map[string]func(user, string) bool{
			"name":  func(u user, v string) bool { return strings.Contains(u.Name, v) },
			"role":  func(u user, v string) bool { return u.Role == v },
			"stack": func(u user, v string) bool { return spec.User{Stacks: u.Stacks}.Deploys(v) },
		},
		Values: map[string][]string{"role": roles},
		Columns: []output.Column[user]{
			{Head: "ID", Text: user.GetId},
			{Head: "NAME", Text: user.GetName},
			{Head: "ROLE", Text: user.GetRole},
			{Head: "STACKS", Text: func(u user) string { return joined(u.Stacks) }},
			{Head: "DEVICES", Text: devices},
			{Head: "GRANTS", Text: func(u user) string { return joined(u.Grants) }},
			{Head: "QUOTA", Text: quotaText, Wide: true},
		},
	}
	cmd := &cobra.Command{
		Use: "ls", Short: "List users", Aliases: []string{"list"}, Args: cli.Exactly(0),
		Example: "  shoal user ls\n  shoal user ls --filter stack=shop",
		RunE: func(cmd *cobra.Command, _ []string) error {
			all, err := find(cmd.Context(), c)
			if err != nil {
				return err
			}
			return l.Print(c, cmd, all)
		},
	}
	l.AddFlags(c, cmd)
	return cmd
}

func inspect(c *cli.Env) *cobra.Command {
	cmd := &cobra.Command{
		Use: "inspect USER [USER...]", Short: "Show users with their rights and keys", Args: cli.AtLeast(1),
		Example: "  shoal user inspect shop-team", ValidArgsFunction: names(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			found, err := find(cmd.Context(), c, args...)
			if err != nil {
				return err
			}
			var out []userJSON
			for _, u := range found {
				out = append(out, toJSON(u))
			}
			return output.Inspected(c, cmd, out, nil)
		},
	}
	output.InspectFlags(c, cmd)
	return cmd
}

func remove(c *cli.Env) *cobra.Command {
	return &cobra.Command{
		Use: "rm USER [USER...]", Short: "Remove users, and end what they have open", Aliases: []string{"remove"},
		Args: cli.AtLeast(1), ValidArgsFunction: names(c), Example: "  shoal user rm shop-team",
		RunE: func(cmd *cobra.Command, args []string) error {
			// Only admins may look users up. Others get one refusal, that of the removal.
			login, err := c.Control().ShowLogin(cmd.Context(), &shoalv1.ShowLoginRequest{})
			if client.IsRetryable(err) {
				return err
			}
			admin := err == nil && (login.User == nil || login.User.Role == spec.RoleAdmin)
			return c.ForEach(args, func(ref string) error {
				if admin {
					_, _ = find(cmd.Context(), c, ref) // names the user; the removal meets the same errors
				}
				_, err := c.Control().RemoveUser(cmd.Context(), &shoalv1.RemoveUserRequest{Ref: ref})
				return err
			})
		},
	}
}
