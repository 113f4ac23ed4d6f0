package state

import (
	"cmp"
	"maps"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// A service with selectors (spec.ServiceSpec.Attach) has attached containers as backends. They
// stay single tasks, which the scheduler ignores. Their attachments name the service.

// selectors returns the services that have selectors, oldest first.
func (s *State) selectors() []*service {
	var out []*service
	for _, v := range s.services {
		if !v.removed && len(v.Spec.Attach) > 0 {
			out = append(out, v)
		}
	}
	slices.SortFunc(out, func(a, b *service) int { return cmp.Or(cmp.Compare(a.Created, b.Created), cmp.Compare(a.ID, b.ID)) })
	return out
}

// selects reports whether a container on a node meets a service's selectors and constraints.
func (s *State) selects(sp spec.ServiceSpec, node string, t spec.TaskSpec) bool {
	n := s.nodes[node]
	attaches := n != nil && n.Level >= levels.V0_2
	if !attaches || !t.Owner.Foreign() || !sp.Selects(t.Labels) {
		return false
	}
	return !slices.ContainsFunc(sp.Constraints, func(text string) bool {
		c, err := spec.ParseConstraint(text)
		return err != nil || !c.Match(n.Node)
	})
}

// attachedOf returns the attached containers among tasks that hold addresses, oldest first.
func attachedOf(tasks map[string]*task) []*task {
	var out []*task
	for t := range maps.Values(tasks) {
		if t.Spec.Owner.Foreign() && t.holds() {
			out = append(out, t)
		}
	}
	slices.SortFunc(out, func(a, b *task) int { return cmp.Compare(a.seq, b.seq) })
	return out
}

// bindTask updates the services of a task that is new, or on a new network.
func (s *State) bindTask(t *task) {
	if t.Spec.Owner.Foreign() {
		s.bind(t, s.selectors())
	}
}

// bindService updates all backends after a service was created, changed or removed.
func (s *State) bindService(v *service) {
	if v.Spec.Attaches() {
		s.bindAll(attachedOf(s.standalone))
	}
}

// bindNode updates the backends on the node that a command has changed. It returns r.
func (s *State) bindNode(r Result) Result {
	if r.Err == nil && r.Node != nil {
		s.bindAll(attachedOf(s.nodes[r.Node.ID].tasks))
	}
	return r
}

func (s *State) bindAll(tasks []*task) {
	if len(tasks) == 0 {
		return
	}
	services := s.selectors()
	for _, t := range tasks {
		s.bind(t, services)
	}
}

// bind gives each attachment of a container to the first of services that selects it. An address
// belongs to one service only, because it stands for that service in policies.
func (s *State) bind(t *task, services []*service) {
	for i, a := range t.Attachments {
		if a.Leaving != 0 {
			continue
		}
		id := ""
		for _, v := range services {
			if v.On(a.Network) && s.selects(v.Spec, t.Node, *t.Spec) {
				id = cmp.Or(id, v.ID)
				s.yield(t, i, v)
			}
		}
		if id != a.Service {
			t.Attachments = spec.CloneAttachments(t.Attachments)
			t.Attachments[i].Service, t.Attachments[i].Joined = id, s.index
			s.touchTask(t)
		}
	}
}

// yield takes a service's names from a container that it selects, on the container's ith network.
// Compose, for instance, gives its containers the name that their service would have here.
func (s *State) yield(t *task, i int, v *service) {
	taken := func(name string) bool { return v.hasName(t.Attachments[i].Network, name) }
	if slices.ContainsFunc(t.Attachments[i].Aliases, taken) {
		t.Attachments = spec.CloneAttachments(t.Attachments)
		t.Attachments[i].Aliases = slices.DeleteFunc(t.Attachments[i].Aliases, taken)
		s.touchTask(t)
	}
	for _, id := range []string{t.Spec.Owner.ID, t.ID} { // the first name may be taken
		if taken(t.Name) {
			s.renameTask(&RenameTask{Ref: t.ID, Name: spec.SpareName(t.Name, id)})
		}
	}
}

// hasName reports whether a name leads to the service on one of its networks.
func (v *service) hasName(network, name string) bool {
	return clash(v.Spec.Name, v.AliasesOn(network), name, nil) != ""
}

// backends returns the containers that belong to a service.
func (s *State) backends(v *service) []*task {
	if !v.Spec.Attaches() {
		return nil
	}
	return slices.DeleteFunc(attachedOf(s.standalone), func(t *task) bool { return !t.Backs(v.ID) })
}

// Overlap is a container that a service selects, and that is the backend of an older service.
type Overlap struct{ Node, Task, Service string } // names

// Overlaps returns the containers that a service has lost to older services.
func (s *State) Overlaps(serviceID string) []Overlap {
	v := s.services[serviceID]
	if v == nil {
		return nil
	}
	var out []Overlap
	for _, t := range attachedOf(s.standalone) {
		for _, a := range t.Attachments {
			if other := s.services[a.Service]; other != nil && other != v && v.On(a.Network) && s.selects(v.Spec, t.Node, *t.Spec) {
				out = append(out, Overlap{s.nodeName(t.Node), t.Name, other.Spec.Name})
				break
			}
		}
	}
	return out
}
