// Package rights checks the requests of users with the role deploy. Such a user changes only the objects of some
// stacks, and has no way to root on a node, or into another stack, without a grant.
package rights

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/base/printable"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Scope is what a user may use in one state. Its checks replace the names in a request by IDs, so that the request
// means the same objects when it is carried out.
type Scope struct {
	st     *state.State
	user   spec.User
	grants []spec.Grant
	others []string // stacks that aren't the user's, and patterns of them

	locks map[string]bool // see locked; by the IDs of services
	plain bool            // no service counts as locked, because the scope is finding that out

	images *imageUse

	private  []state.Private
	warnings []string
}

// Of returns a user's scope. It is valid while the state doesn't change.
func Of(st *state.State, u spec.User) *Scope {
	s := &Scope{st: st, user: u, others: slices.DeleteFunc(st.Stacks(), u.Deploys), locks: map[string]bool{}, images: &imageUse{}}
	for _, text := range u.Grants {
		if g, err := spec.ParseGrant(text); err == nil {
			s.grants = append(s.grants, g)
		}
	}
	return s
}

func (s *Scope) granted(kind, value string) bool {
	return slices.ContainsFunc(s.grants, func(g spec.Grant) bool { return g.Covers(spec.Grant{Kind: kind, Value: value}) })
}

// needs refuses something unless it is granted.
func (s *Scope) needs(kind, value, what string, args ...any) error {
	if s.granted(kind, value) {
		return nil
	}
	return access.Refusal("user %s may not %s: an admin can allow it with %s",
		s.user.Name, printable.Line(fmt.Sprintf(what, args...)), advice.AddGrant.For(spec.Grant{Kind: kind, Value: value}.String(), s.user.Name))
}

func (s *Scope) owns(labels map[string]string) bool { return s.user.Deploys(spec.StackOf(labels)) }

func whose(labels map[string]string) string {
	if stack := spec.StackOf(labels); stack != "" {
		return "belongs to stack " + stack
	}
	return "belongs to no stack"
}

// mustOwn refuses an object of another stack.
func (s *Scope) mustOwn(kind, name string, labels map[string]string) error {
	if s.owns(labels) {
		return nil
	}
	return access.Refusal("user %s may not do that with %s %s, which %s: %[1]s deploys only %[5]s",
		s.user.Name, kind, name, whose(labels), strings.Join(s.user.Stacks, ", "))
}

// mayUse refuses a network, secret or config of another stack, unless it is granted.
func (s *Scope) mayUse(kind, name string, labels map[string]string) error {
	if s.owns(labels) {
		return nil
	}
	return s.needs(kind, name, "use %s %s, which %s", kind, name, whose(labels))
}

// stackByName returns the stack whose namespace has a name, or "". The longest stack wins, and of equal ones that of
// somebody else.
func (s *Scope) stackByName(name string) string {
	return spec.StackOfName(name, "_", slices.Concat(s.others, s.user.Stacks))
}

// ownLabels refuses labels that give an object to another stack.
func (s *Scope) ownLabels(labels map[string]string) error {
	for _, key := range []string{spec.LabelStack, spec.LabelOwner} {
		if stack, ok := labels[key]; ok && !s.user.Deploys(stack) {
			return access.Refusal("user %s may not change stack %.80q: %[1]s deploys only %[3]s",
				s.user.Name, stack, strings.Join(s.user.Stacks, ", "))
		}
	}
	return nil
}

// claim checks the name and the labels of a new object. It returns the labels, which have the stack under key if they
// named none.
func (s *Scope) claim(kind, name string, labels map[string]string, key string) (map[string]string, error) {
	if err := s.ownLabels(labels); err != nil {
		return nil, err
	}
	stack := s.stackByName(name)
	if !s.user.Deploys(stack) {
		why := "begin the name with " + s.user.Stacks[0] + "_"
		if stack != "" {
			why = "the name belongs to stack " + stack
		}
		if stack != "" && kind != "service" { // that stack would use it, or couldn't create its own
			return nil, access.Refusal("user %s may not create %s %s: %s", s.user.Name, kind, name, why)
		}
		grant := kind
		if kind == "service" {
			grant, name = spec.GrantName, strings.ToLower(name)
		}
		if err := s.needs(grant, name, "create %s %s (%s)", kind, name, why); err != nil {
			return nil, err
		}
		stack = ""
		if i := slices.IndexFunc(s.user.Stacks, func(x string) bool { return !strings.Contains(x, "*") }); i >= 0 {
			stack = s.user.Stacks[i]
		}
	}
	if spec.StackOf(labels) != "" {
		return labels, nil
	}
	if stack == "" {
		return nil, access.Refusal("%s %s needs a stack, because user %s has only patterns: add the label %s=STACK",
			kind, name, s.user.Name, key)
	}
	return withLabel(labels, key, stack), nil
}

func withLabel(labels map[string]string, key, value string) map[string]string {
	out := map[string]string{key: value}
	maps.Copy(out, labels)
	return out
}

// keep checks the new labels of an object, and returns them with the object's stack if they name none.
func (s *Scope) keep(old, labels map[string]string) (map[string]string, error) {
	for _, key := range []string{spec.LabelStack, spec.LabelOwner} {
		if spec.StackOf(labels) == "" && old[key] != "" {
			labels = withLabel(labels, key, old[key])
		}
	}
	return labels, s.ownLabels(labels)
}

// ownID returns the ID of a new object. Users can't choose it, because an ID goes before another object's name.
func (s *Scope) ownID(asked string) string {
	if asked == "" {
		return ""
	}
	return access.DeriveID(s.user.ID, asked)
}
