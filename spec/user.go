package spec

import (
	"fmt"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/base/levels"
)

// Roles of users. Each may do what those before it may.
const (
	RoleView   = "view"
	RoleDeploy = "deploy"
	RoleAdmin  = "admin"
)

// Limits of users.
const (
	MaxUsers      = 1000
	MaxUserKeys   = 16
	MaxUserStacks = 256
	MaxUserGrants = 256
)

// Labels that say which stack an object belongs to.
const (
	// LabelStack is Docker's. Removing the stack removes the object.
	LabelStack = "com.docker.stack.namespace"
	// LabelOwner gives a network, secret or config to a stack's users, and not to the stack itself.
	LabelOwner = "net.shoal.stack"
)

// StackOf returns the stack that an object with these labels belongs to, or "".
func StackOf(labels map[string]string) string {
	if stack := labels[LabelStack]; stack != "" {
		return stack
	}
	return labels[LabelOwner]
}

// User is somebody who works with the cluster from another machine.
type User struct {
	ID     string   `json:"id,omitempty" level:"12"`
	Name   string   `json:"name,omitempty" level:"12"`
	Role   string   `json:"role,omitempty" level:"12"`
	Stacks []string `json:"stacks,omitempty" level:"12"` // of RoleDeploy; * stands for any characters
	Grants []string `json:"grants,omitempty" level:"12"` // of RoleDeploy; see ParseGrant
	Quota  Quota    `json:"quota,omitempty" level:"16"`  // of RoleDeploy; a missing kind has no limit

	Keys []UserKey `json:"keys,omitempty" level:"12"`
	// Invitation is the hash of the secret of the latest invitation, until a key is added with it.
	Invitation    []byte `json:"invitation,omitempty" level:"12"`
	InvitationEnd int64  `json:"invitation_end,omitempty" level:"12"` // Unix milliseconds

	Version uint64 `json:"version,omitempty" level:"12"` // changes with the rights, and not with the keys
	Created int64  `json:"created,omitempty" level:"12"` // Unix milliseconds
}

// UserKey stands for one machine of a user.
type UserKey struct {
	ID      string `json:"id,omitempty" level:"12"`     // digest of the public key
	Device  string `json:"device,omitempty" level:"12"` // the name that the machine gave itself
	Created int64  `json:"created,omitempty" level:"12"`
	End     int64  `json:"end,omitempty" level:"12"` // of its latest certificate, in Unix milliseconds
	// Invitation is the hash of the secret that it was added with.
	Invitation []byte `json:"invitation,omitempty" level:"12"`
	// Credential: no renewal moves its End.
	Credential bool `json:"credential,omitempty" level:"16"`
	// Outer has the addresses, separated by commas, at which its machine's docker command reaches managers through a NAT.
	Outer string `json:"outer,omitempty" level:"16"`
}

// Key returns the user's key of an ID.
func (u User) Key(id string) (UserKey, bool) {
	if i := slices.IndexFunc(u.Keys, func(k UserKey) bool { return k.ID == id }); i >= 0 {
		return u.Keys[i], true
	}
	return UserKey{}, false
}

// HasRole reports whether the user has a role, or a greater one.
func (u User) HasRole(role string) bool {
	roles := []string{RoleView, RoleDeploy, RoleAdmin}
	return slices.Contains(roles, role) && slices.Index(roles, u.Role) >= slices.Index(roles, role)
}

// Deploys reports whether a stack is among the user's.
func (u User) Deploys(stack string) bool {
	return stack != "" && slices.ContainsFunc(u.Stacks, func(pattern string) bool { return MatchPattern(pattern, stack) })
}

// NeedsLevel returns the feature level that the user's rights need, and what needs it.
func (u User) NeedsLevel() (int, string) {
	if slices.ContainsFunc(u.Grants, func(g string) bool {
		return strings.HasPrefix(strings.ToLower(strings.TrimSpace(g)), GrantManageVolume)
	}) {
		return levels.V1_0, "the grant " + GrantManageVolume
	}
	if slices.ContainsFunc(u.Stacks, func(stack string) bool { return strings.Contains(stack, "*") }) {
		return levels.V0_4, "a pattern of stacks"
	}
	return 0, ""
}

var userName = lazyPattern(`^[a-zA-Z0-9][a-zA-Z0-9_.@+-]{0,63}$`)

// Validate reports the first thing that is wrong with the name and the rights.
func (u User) Validate() error {
	switch {
	case !userName().MatchString(u.Name):
		return fmt.Errorf("user name %.80q: use 1 to 64 letters, digits and characters of _.@+-, "+
			"and begin with a letter or digit", u.Name)
	case !u.HasRole(RoleView):
		return fmt.Errorf("user %s: role %.80q: use view, deploy or admin", u.Name, u.Role)
	case u.Role == RoleDeploy && len(u.Stacks) == 0:
		return fmt.Errorf("user %s: the role deploy needs a stack: name one with --stack", u.Name)
	case u.Role != RoleDeploy && len(u.Stacks)+len(u.Grants)+len(u.Quota) > 0:
		return fmt.Errorf("user %s: stacks, grants and quotas are for the role deploy, and don't apply to %s", u.Name, u.Role)
	case len(u.Stacks) > MaxUserStacks || len(u.Grants) > MaxUserGrants:
		return fmt.Errorf("user %s has %d stacks and %d grants: use at most %d and %d",
			u.Name, len(u.Stacks), len(u.Grants), MaxUserStacks, MaxUserGrants)
	}
	for _, stack := range u.Stacks {
		if err := ValidateName("stack", stack); err != nil && ValidateName("stack", strings.ReplaceAll(stack, "*", "x")) != nil {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
	}
	if err := u.Quota.Validate(); err != nil {
		return fmt.Errorf("user %s: %w", u.Name, err)
	}
	for _, text := range u.Grants {
		if _, err := ParseGrant(text); err != nil {
			return fmt.Errorf("user %s: %w", u.Name, err)
		}
	}
	return nil
}

// NameInStack reports whether a name begins with that of a stack and an underscore, in any letter case.
func NameInStack(name, stack string) bool {
	return len(name) > len(stack) && name[len(stack)] == '_' && strings.EqualFold(name[:len(stack)], stack)
}

// StackOfName returns the longest of some stacks that begins a name, in any letter case, and that one of the separators
// follows; or "". Of equal ones the first counts. For a pattern it returns the shortest beginning that matches.
func StackOfName(name, separators string, stacks []string) (owner string) {
	for _, stack := range stacks {
		for end := range len(name) {
			if strings.IndexByte(separators, name[end]) < 0 || end == 0 {
				continue
			}
			found := stack
			if strings.Contains(stack, "*") && MatchPattern(strings.ToLower(stack), strings.ToLower(name[:end])) {
				found = name[:end]
			} else if !strings.EqualFold(name[:end], stack) {
				continue
			}
			if len(found) > len(owner) {
				owner = found
			}
			break
		}
	}
	return owner
}
