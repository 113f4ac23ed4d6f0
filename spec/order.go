package spec

import (
	"slices"
	"strings"
)

// NamesOrder reports whether a user has chosen the order of the service's updates, or with back that of its rollbacks.
// Without a choice, a replica stops first unless it takes connections: see [ServiceSpec.Overlaps].
func (s ServiceSpec) NamesOrder(back bool) bool {
	return s.Update.namesOrder() || back && s.Rollback.namesOrder()
}

func (u *UpdateConfig) namesOrder() bool { return u != nil && u.Order != "" }

// Overlaps reports whether a replica that listens on a port may run beside its successor, as far as the default order
// decides that. A host task may not, because it can write to any file of its node.
func (s ServiceSpec) Overlaps() bool { return s.Task.Image != "" }

// Policy returns the policy in force for the service's updates, or with back for its rollbacks. Sockets aren't data.
func (s *Service) Policy(back bool) UpdateConfig {
	sp := s.Spec
	socket := func(m Mount) bool { return m.Type == MountBind && strings.HasSuffix(m.Source, ".sock") }
	if slices.ContainsFunc(sp.Task.Mounts, socket) {
		sp.Task.Mounts = slices.DeleteFunc(slices.Clone(sp.Task.Mounts), socket)
	}
	if back {
		return s.InForce(sp.RollbackPolicy())
	}
	return s.InForce(sp.UpdatePolicy())
}

// Shown returns a policy of the service's updates, or with back of its rollbacks, with the order that people are told.
// That is empty if it depends on whether a replica listens.
func (s *Service) Shown(back bool) UpdateConfig {
	p := s.Policy(back)
	switch {
	case p.Order == StopFirst || s.Spec.NamesOrder(back):
	case s.Spec.Overlaps():
		p.Order = ""
	default:
		p.Order = StopFirst
	}
	return p
}
