package rights

import (
	"slices"

	"github.com/shoalnet/shoal/api"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/spec"
)

// A service of a user's stacks is locked if an admin has given it more than the user may. The user can scale and
// remove it, but can change neither the service nor what it depends on.

// versions returns the specs that a service runs, or may return to.
func versions(v *spec.Service) []*spec.ServiceSpec {
	if v.Previous == nil {
		return running(v)
	}
	return append(running(v), v.Previous)
}

// locked reports whether a service is locked.
func (s *Scope) locked(v *spec.Service) bool {
	if s.plain || !s.owns(v.Spec.Labels) {
		return false
	}
	is, known := s.locks[v.ID]
	if !known {
		is = slices.ContainsFunc(running(v), s.exceeds)
		s.locks[v.ID] = is
	}
	return is
}

// exceeds reports whether a stored spec has more than the user could give it.
func (s *Scope) exceeds(sp *spec.ServiceSpec) bool {
	plain := Scope{st: s.st, user: s.user, grants: s.grants, others: s.others, images: s.images, plain: true}
	asked := api.ServiceSpec(*sp)
	if c := asked.GetTask().GetContainer(); c != nil {
		c.Pull = ""
	}
	return slices.ContainsFunc(plain.specErrors(asked, spec.Service{Spec: *sp}), access.IsRefusal)
}

// lockedUser returns the name of a locked service for which uses is true, or "".
func (s *Scope) lockedUser(uses func(*spec.Service) bool) (name string) {
	for v := range s.st.EachService() {
		if (name == "" || v.Spec.Name < name) && uses(v) && s.locked(v) {
			name = v.Spec.Name
		}
	}
	return name
}

// dependedOn returns the refusal to change an object that a locked service depends on.
func (s *Scope) dependedOn(kind, name, service string) error {
	return access.Refusal("user %s may not change %s %s: service %s depends on it, and has more rights than %[1]s: "+
		"ask an admin to make the change", s.user.Name, kind, name, service)
}

// mayReplace refuses a new version of a secret or config that a locked service uses.
func (s *Scope) mayReplace(b spec.Blob) error {
	if service := s.lockedUser(func(v *spec.Service) bool {
		refs := v.Spec.Task.Secrets
		if b.Kind == spec.KindConfig {
			refs = v.Spec.Task.Configs
		}
		return slices.ContainsFunc(refs, func(r spec.BlobRef) bool { return r.Name == b.Name }) ||
			b.Kind == spec.KindSecret && slices.ContainsFunc(v.Spec.Routes, func(r spec.Route) bool {
				return slices.Contains(r.Secrets(), b.Name)
			})
	}); service != "" {
		return s.dependedOn(string(b.Kind), b.Name, service)
	}
	return nil
}

// changeable is ownService for a change that a locked service is safe from.
func (s *Scope) changeable(ref *string) (spec.Service, error) {
	v, err := s.ownService(ref)
	if err == nil && s.locked(&v) {
		err = access.Refusal("user %s may not change service %s, which has more rights than %[1]s: ask an admin to make "+
			"the change", s.user.Name, v.Spec.Name)
	}
	return v, err
}

// isGuest reports whether a stack has a user with a grant.
func (s *Scope) isGuest(stack, kind, value string) bool {
	return slices.ContainsFunc(s.st.Users(), func(u spec.User) bool {
		return u.Deploys(stack) && slices.ContainsFunc(u.Grants, func(text string) bool {
			g, err := spec.ParseGrant(text)
			return err == nil && g.Covers(spec.Grant{Kind: kind, Value: value})
		})
	})
}
