package state

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// ChangeUser creates, changes or removes a user.
type ChangeUser struct {
	// Create is a new user with an invitation. If it is set, leave the other fields but Credential empty.
	Create *spec.User `json:"create,omitempty" level:"12"`

	Ref     string `json:"ref,omitempty" level:"12"`
	Version uint64 `json:"version,omitempty" level:"12"` // refuse with ErrConflict if it is another; 0: any
	Remove  bool   `json:"remove,omitempty" level:"12"`
	// Rights has the new role, stacks and grants.
	Rights *spec.User `json:"rights,omitempty" level:"12"`
	// Invite has a new invitation.
	Invite     *spec.User `json:"invite,omitempty" level:"12"`
	RemoveKeys []string   `json:"remove_keys,omitempty" level:"12"` // IDs, or their beginnings
	// AddKey uses up the invitation that it names.
	AddKey *spec.UserKey `json:"add_key,omitempty" level:"12"`
	// RenewKey has the ID and the new end of a key.
	RenewKey *spec.UserKey `json:"renew_key,omitempty" level:"12"`
	// Credential is a key that needs no invitation. It can go with Create.
	Credential *spec.UserKey `json:"credential,omitempty" level:"16"`

	SetQuota    spec.Quota `json:"set_quota,omitempty" level:"16"`
	RemoveQuota []string   `json:"remove_quota,omitempty" level:"16"` // kinds
}

// users is the part of the state with the users. They are replaced, never changed, so readers may keep them.
type users struct {
	env   partEnv
	byID  map[string]*spec.User
	byKey map[string]*spec.User // an index
}

func newUsers(env partEnv) users { return users{env, map[string]*spec.User{}, map[string]*spec.User{}} }

func (us users) put(u *spec.User) {
	us.drop(u.ID)
	us.byID[u.ID] = u
	for _, k := range u.Keys {
		us.byKey[k.ID] = u
	}
}

func (us users) drop(id string) {
	if u := us.byID[id]; u != nil {
		for _, k := range u.Keys {
			delete(us.byKey, k.ID)
		}
	}
	delete(us.byID, id)
}

func (us users) restore(list []spec.User) error {
	for _, u := range list {
		if err := u.Validate(); err != nil {
			return err
		}
		if us.byID[u.ID] != nil {
			return fmt.Errorf("user %s is duplicated", u.Name)
		}
		us.put(&u)
	}
	return nil
}

// Users returns all users, by name.
func (s *State) Users() []spec.User { return s.users.all() }

func (us users) all() (out []spec.User) {
	for _, u := range us.byID {
		out = append(out, *u)
	}
	slices.SortFunc(out, func(a, b spec.User) int { return cmp.Compare(a.Name, b.Name) })
	return out
}

// User finds a user by ref.
func (s *State) User(ref string) (spec.User, error) { return s.users.find(ref) }

func (us users) find(ref string) (spec.User, error) {
	if u := us.byID[ref]; u != nil {
		return *u, nil
	}
	for u := range maps.Values(us.byID) {
		if strings.EqualFold(u.Name, ref) {
			return *u, nil
		}
	}
	u, err := byPrefix("user", ref, us.byID, nil)
	if err != nil {
		return spec.User{}, err
	}
	return *u, nil
}

// UserOfKey finds the user who has a key.
func (s *State) UserOfKey(key string) (spec.User, bool) { return s.users.ofKey(key) }

func (us users) ofKey(key string) (spec.User, bool) {
	if u := us.byKey[key]; u != nil {
		return *u, true
	}
	return spec.User{}, false
}

func (us users) change(c *ChangeUser) Result {
	if c.Create != nil {
		return us.create(*c.Create, c.Credential)
	}
	u, err := us.find(c.Ref)
	switch {
	case err != nil:
		return Result{Err: err}
	case c.Version != 0 && c.Version != u.Version:
		return Result{Err: failf(ErrConflict, "user %s was changed by another command in the meantime: try again", u.Name)}
	case c.Remove:
		us.drop(u.ID)
		us.env.event("user", "remove", u.ID, u.Name)
		return Result{User: &u}
	}
	if r := c.Rights; r != nil && (r.Role != u.Role || !slices.Equal(r.Stacks, u.Stacks) || !slices.Equal(r.Grants, u.Grants)) {
		u.Role, u.Stacks, u.Grants, u.Version = r.Role, r.Stacks, r.Grants, us.env.Index()
	}
	u.Quota = changedQuota(u, c)
	if err := u.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if err := us.changeKeys(&u, c); err != nil {
		return Result{Err: err}
	}
	us.put(&u)
	if c.RenewKey == nil {
		us.env.event("user", "update", u.ID, u.Name)
	}
	return Result{User: &u}
}

func (us users) create(u spec.User, credential *spec.UserKey) Result {
	if err := u.Validate(); err != nil {
		return Result{Err: failf(ErrInvalid, "%w", err)}
	}
	if err := us.env.checkID("user", u.ID); err != nil {
		return Result{Err: err}
	}
	for _, o := range us.byID {
		if o.ID == u.ID || strings.EqualFold(o.Name, u.Name) {
			return Result{Err: failf(ErrExists, "user %s exists already: %s prints "+
				"another invitation", u.Name, advice.Invite.For(u.Name))}
		}
	}
	if len(us.byID) >= spec.MaxUsers {
		return Result{Err: failf(ErrExhausted, "the cluster has %d users, which is the limit: remove one", spec.MaxUsers)}
	}
	u.Keys, u.Version = nil, us.env.Index()
	if err := us.changeKeys(&u, &ChangeUser{Credential: credential}); err != nil {
		return Result{Err: err}
	}
	us.put(&u)
	us.env.event("user", "create", u.ID, u.Name)
	return Result{User: &u}
}

// changedQuota returns the quota that a user has after a command. It is nil if it is empty.
func changedQuota(u spec.User, c *ChangeUser) spec.Quota {
	q := spec.Quota{}
	if u.Role == spec.RoleDeploy {
		maps.Copy(q, u.Quota)
	}
	maps.DeleteFunc(q, func(kind string, _ int64) bool { return slices.Contains(c.RemoveQuota, kind) })
	if maps.Copy(q, c.SetQuota); len(q) == 0 {
		return nil
	}
	return q
}

// changeKeys applies to u what a command says of keys and invitations.
func (us users) changeKeys(u *spec.User, c *ChangeUser) error {
	u.Keys = slices.Clone(u.Keys)
	for _, ref := range c.RemoveKeys {
		before := len(u.Keys)
		u.Keys = slices.DeleteFunc(u.Keys, func(k spec.UserKey) bool { return ref != "" && strings.HasPrefix(k.ID, ref) })
		if before-len(u.Keys) != 1 {
			return failf(ErrInvalid, "user %s has %d keys that begin with %.80q: 'shoal user inspect %[1]s' lists them",
				u.Name, before-len(u.Keys), ref)
		}
	}
	if k := c.Credential; k != nil {
		u.Keys = slices.DeleteFunc(u.Keys, func(old spec.UserKey) bool { return old.Credential && old.End < k.Created })
	}
	if (c.Invite != nil || c.Credential != nil) && len(u.Keys) >= spec.MaxUserKeys {
		return failf(ErrExhausted, "user %s has %d keys, which is the limit: remove one with --key-rm", u.Name, len(u.Keys))
	}
	if k := c.Credential; k != nil {
		if k.ID == "" || us.byKey[k.ID] != nil {
			return failf(ErrExists, "the key belongs to a user already: make another")
		}
		u.Keys = append(u.Keys, *k)
	}
	if c.Invite != nil {
		u.Invitation, u.InvitationEnd = c.Invite.Invitation, c.Invite.InvitationEnd
	}
	if k := c.AddKey; k != nil {
		if len(u.Invitation) == 0 || !bytes.Equal(u.Invitation, k.Invitation) {
			return failf(ErrConflict, "the invitation was used or replaced in the meantime: ask an admin for another")
		}
		if k.ID == "" || us.byKey[k.ID] != nil {
			return failf(ErrExists, "the key belongs to a user already: make another")
		}
		u.Keys, u.Invitation, u.InvitationEnd = append(u.Keys, *k), nil, 0
	}
	if k := c.RenewKey; k != nil {
		i := slices.IndexFunc(u.Keys, func(o spec.UserKey) bool { return o.ID == k.ID })
		if i < 0 {
			return &NotFoundError{"key", k.ID}
		}
		if u.Keys[i].Outer = cmp.Or(k.Outer, u.Keys[i].Outer); !u.Keys[i].Credential {
			u.Keys[i].End = k.End
		}
	}
	if len(u.Keys) == 0 {
		u.Keys = nil
	}
	return nil
}
