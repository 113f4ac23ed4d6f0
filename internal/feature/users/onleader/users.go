// Package onleader checks each call of a user, records who changed what, and keeps the users with their keys.
package onleader

import (
	"bytes"
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	meshleader "github.com/shoalnet/shoal/internal/feature/mesh/onleader"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Users checks and records the calls of users, and answers those about them.
type Users struct {
	h        *leader.Host
	lists    Lists
	turns    rights.Turns
	refusals leader.Budgets // by account of the audit log
}

// New returns Users.
func New(h *leader.Host, lists Lists) *Users { return &Users{h: h, lists: lists} }

// Whereabouts returns the managers' addresses and the digests of the cluster's roots.
func Whereabouts(st *state.State) (managers, roots []string) {
	managers = meshleader.Entrances(st.NodesWhere(func(n *spec.Node) bool {
		return n.Role == spec.RoleManager || n.Mesh != nil && n.Mesh.Relay
	}))
	if t := st.Trust(); t != nil {
		for _, r := range t.Roots {
			roots = append(roots, r.Digest)
		}
	}
	return managers, roots
}

func (s *Users) whereabouts() (managers, roots []string) {
	s.h.Read(func(st *state.State) { managers, roots = Whereabouts(st) })
	return managers, roots
}

const (
	invitationLife    = 24 * time.Hour
	maxInvitationLife = 90 * 24 * time.Hour
	pageTokenLife     = 12 * time.Hour
	pageTokenPrefix   = "shoal-ui-user-"
)

// rightsOf returns the name and the rights in a request, in the spelling that is stored.
func rightsOf(in *shoalv1.User) (*spec.User, error) {
	u := api.ToUser(in)
	u.Role, u.Stacks, u.Grants = strings.ToLower(u.Role), slices.Compact(slices.Sorted(slices.Values(u.Stacks))), nil
	for _, text := range in.GetGrants() {
		g, err := spec.ParseGrant(text)
		if err != nil {
			return nil, leader.Invalid(err)
		}
		u.Grants = append(u.Grants, g.String())
	}
	slices.Sort(u.Grants)
	u.Grants = slices.Compact(u.Grants)
	return &u, nil
}

// invite gives a user a new invitation, and returns its text.
func (s *Users) invite(u *spec.User, expiresMs int64) (string, error) {
	if expiresMs < 0 || expiresMs > maxInvitationLife.Milliseconds() {
		return "", leader.Invalid(errors.New("an invitation can last up to 90 days: use a time like 30m or 48h"))
	}
	t, _, err := s.h.Trust()
	if err != nil {
		return "", err
	}
	i := peer.Invitation{Token: peer.Token{Digest: leader.Tokens(t, "").Digest, Secret: peer.NewSecret()}}
	i.Managers, _ = s.whereabouts()
	u.Invitation = peer.HashSecret(i.Secret)
	u.InvitationEnd = time.Now().UnixMilli() + cmp.Or(expiresMs, invitationLife.Milliseconds())
	return i.String(), nil
}

// CreateUser creates a user with an invitation.
func (s *Users) CreateUser(ctx context.Context, req *shoalv1.CreateUserRequest) (*shoalv1.CreateUserResponse, error) {
	u, err := rightsOf(req.User)
	if err != nil {
		return nil, err
	}
	u.ID, u.Created = spec.NewID(), time.Now().UnixMilli()
	c, invitation := &state.ChangeUser{Create: u}, ""
	if req.Credential == nil {
		if invitation, err = s.invite(u, req.ExpiresMs); err != nil {
			return nil, err
		}
	}
	res, login, err := s.logins().change(ctx, c, invitation, req.Credential)
	if err != nil {
		return nil, err
	}
	return &shoalv1.CreateUserResponse{User: api.User(*res.User), Invitation: res.Note, Credential: login}, nil
}

// UpdateUser changes the rights or the keys of a user.
func (s *Users) UpdateUser(ctx context.Context, r *shoalv1.UpdateUserRequest) (_ *shoalv1.UpdateUserResponse, err error) {
	resp := &shoalv1.UpdateUserResponse{}
	c := &state.ChangeUser{Ref: r.Ref, Version: r.Version, RemoveKeys: r.RemoveKeys, SetQuota: r.SetQuota, RemoveQuota: r.RemoveQuota}
	if r.User != nil {
		if c.Rights, err = rightsOf(r.User); err != nil {
			return nil, err
		}
		c.Rights.Quota = nil // older commands would remove it
	}
	if r.Invite {
		c.Invite = &spec.User{}
		if resp.Invitation, err = s.invite(c.Invite, r.ExpiresMs); err != nil {
			return nil, err
		}
	}
	res, login, err := s.logins().change(ctx, c, resp.Invitation, r.Credential)
	if err != nil {
		return nil, err
	}
	resp.User, resp.Invitation, resp.Credential = api.User(*res.User), res.Note, login
	return resp, nil
}

// withUsage returns a user with what its stacks have, if it has a quota.
func withUsage(st *state.State, u spec.User) *shoalv1.User {
	out := api.User(u)
	if len(u.Quota) > 0 {
		out.Used = rights.Of(st, u).Usage().Amounts
	}
	return out
}

// ListUsers returns users.
func (s *Users) ListUsers(_ context.Context, req *shoalv1.ListUsersRequest) (*shoalv1.ListUsersResponse, error) {
	resp := &shoalv1.ListUsersResponse{}
	err := s.h.Answer(func(st *state.State) error {
		users, err := leader.Pick(req.Refs, st.Users, st.User)
		for _, u := range users {
			resp.Users = append(resp.Users, withUsage(st, u))
		}
		return err
	})
	return resp, err
}

// RemoveUser removes a user.
func (s *Users) RemoveUser(ctx context.Context, req *shoalv1.RemoveUserRequest) (*shoalv1.RemoveUserResponse, error) {
	_, err := s.h.Propose(ctx, state.Command{ChangeUser: &state.ChangeUser{Ref: req.Ref, Remove: true}})
	return &shoalv1.RemoveUserResponse{}, err
}

// AcceptInvitation adds a key to the user who was invited.
func (s *Users) AcceptInvitation(ctx context.Context, req *shoalv1.AcceptInvitationRequest) (*shoalv1.Login, error) {
	pub, err := peer.CheckRequest(req.Csr)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	now := time.Now()
	key := spec.UserKey{
		ID: peer.KeyID(pub), Device: spec.AuditEntry{Object: req.Device}.Clipped().Object, Created: now.UnixMilli(),
		End: now.Add(peer.CertificateLife).UnixMilli(), Invitation: peer.HashSecret(req.Secret),
	}
	var users []spec.User
	if err := s.h.Answer(func(st *state.State) error { users = st.Users(); return nil }); err != nil {
		return nil, err
	}
	u, change, why := invited(users, key)
	if a := leader.ActOf(ctx); a != nil && u.ID != "" {
		if a.Entry.Object = u.Name; why == "" {
			a.Entry.User, a.Entry.Via = u.Name, access.ViaContext
		}
	}
	if why != "" {
		denied := connect.NewError(connect.CodePermissionDenied, fmt.Errorf(
			"the invitation %s: an admin makes another with %s", why, advice.Invite.For(cmp.Or(u.Name, "USER"))))
		denied.Meta().Set(leader.WrongTokenHeader, "1")
		return nil, denied
	}
	return s.logins().certify(ctx, change, pub)
}

// invited returns the user whose invitation a key comes with, and the change that accepts the key, or else why not.
func invited(users []spec.User, key spec.UserKey) (_ spec.User, _ *state.ChangeUser, why string) {
	for _, u := range users {
		used := slices.IndexFunc(u.Keys, func(k spec.UserKey) bool { return bytes.Equal(k.Invitation, key.Invitation) })
		switch {
		case used >= 0 && u.Keys[used].ID == key.ID && key.Created < u.Keys[used].End: // the first answer was lost
			return u, &state.ChangeUser{Ref: u.ID, RenewKey: &key}, ""
		case used >= 0:
			return u, nil, "was used before"
		case !bytes.Equal(u.Invitation, key.Invitation):
		case key.Created > u.InvitationEnd:
			return u, nil, "has expired"
		default:
			return u, &state.ChangeUser{Ref: u.ID, AddKey: &key}, ""
		}
	}
	return spec.User{}, nil, "is wrong or was replaced, or its user was removed"
}

// RenewLogin gives the calling user another certificate for the same key.
func (s *Users) RenewLogin(ctx context.Context, req *shoalv1.RenewLoginRequest) (*shoalv1.Login, error) {
	pub, err := peer.CheckRequest(req.Csr)
	if err != nil {
		return nil, leader.Invalid(err)
	}
	a := leader.ActOf(ctx)
	if a == nil || a.User.ID == "" || peer.KeyID(pub) != a.Actor.Key {
		return nil, leader.Invalid(errors.New("only a user can renew a certificate, for the key that the call comes with"))
	}
	key := &spec.UserKey{ID: a.Actor.Key, End: time.Now().Add(peer.CertificateLife).UnixMilli()}
	key.Outer, err = outerOf(req.OuterAddrs)
	if err != nil {
		return nil, err
	}
	return s.logins().certify(ctx, &state.ChangeUser{Ref: a.User.ID, RenewKey: key}, pub)
}

// ShowLogin returns the user who calls.
func (s *Users) ShowLogin(ctx context.Context, _ *shoalv1.ShowLoginRequest) (*shoalv1.ShowLoginResponse, error) {
	resp := &shoalv1.ShowLoginResponse{}
	if u := leader.UserOf(ctx); u.ID != "" {
		s.h.Read(func(st *state.State) { resp.User = withUsage(st, u) })
	}
	return resp, nil
}

// pageToken returns the token of a key for the page. Like the page's other tokens, it derives from the managers'
// join token.
func pageToken(t *state.Trust, key string, end int64) string {
	text := fmt.Sprintf("%s%s-%d", pageTokenPrefix, key, end)
	mac := hmac.New(sha256.New, []byte(t.Tokens[spec.RoleManager].Secret))
	mac.Write([]byte(text))
	return fmt.Sprintf("%s-%x", text, mac.Sum(nil)[:20])
}

// ShowPageToken returns a token with which the calling user signs in to the page.
func (s *Users) ShowPageToken(ctx context.Context, _ *shoalv1.ShowPageTokenRequest) (*shoalv1.ShowPageTokenResponse, error) {
	t, _, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	if leader.UserOf(ctx).ID == "" {
		return nil, connect.NewError(connect.CodeFailedPrecondition,
			errors.New("only users have personal tokens: run this in a context that was added with an invitation"))
	}
	end := time.Now().Add(pageTokenLife).UnixMilli()
	token := strings.ToUpper(pageTokenPrefix) + pageToken(t, leader.ActOf(ctx).Actor.Key, end)[len(pageTokenPrefix):]
	return &shoalv1.ShowPageTokenResponse{Token: token, EndMs: end}, nil
}

// CheckPageToken returns the user of a personal token.
func (s *Users) CheckPageToken(_ context.Context, req *shoalv1.CheckPageTokenRequest) (*shoalv1.CheckPageTokenResponse, error) {
	t, _, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	token := strings.ToLower(strings.TrimSpace(req.Token))
	key, rest, _ := strings.Cut(strings.TrimPrefix(token, pageTokenPrefix), "-")
	rest, _, _ = strings.Cut(rest, "-")
	end, _ := strconv.ParseInt(rest, 10, 64)
	if !hmac.Equal([]byte(token), []byte(pageToken(t, key, end))) || time.Now().UnixMilli() > end {
		return nil, access.Refusal("this token is wrong or has expired: 'shoal token ui --personal' prints another")
	}
	u, err := s.login(access.Actor{Key: key})
	return &shoalv1.CheckPageTokenResponse{User: api.User(u), Key: key, EndMs: end}, err
}
