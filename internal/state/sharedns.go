package state

import (
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// sharingNamespaces checks a task that shares the PID or IPC namespace of other containers, and returns it with their IDs
// and their node. They must run only if the task starts now.
func (s *State) sharingNamespaces(c CreateTask) (*CreateTask, error) {
	for _, ns := range c.Spec.SharedNamespaces() {
		ref := *ns.Of
		fail := func(kind error, format string, args ...any) (*CreateTask, error) {
			return nil, failf(kind, "task %s: --%s container:%s: "+format, append([]any{c.Name, ns.Kind, ref}, args...)...)
		}
		other, err := s.task(ref)
		if err != nil {
			return fail(ErrInvalid, "%w", err)
		}
		n := s.nodes[other.Node]
		asked, _ := s.node(c.Node)
		switch {
		case other.Spec.Image == "" || other.Spec.Owner.Foreign():
			return fail(ErrInvalid, "task %s is no container that Shoal runs: name one that is", other.Name)
		case n == nil:
			return fail(ErrInvalid, "task %s has no node: name a container that runs", other.Name)
		case c.Node != "" && asked != n:
			return fail(ErrInvalid, "task %s is on node %s: create both containers there", other.Name, n.Name)
		case n.Level < levels.V1_1:
			return fail(ErrLevel, "node %s has feature level %d, which can't share this namespace: upgrade Shoal there", n.Name, n.Level)
		}
		*ns.Of, c.Node = other.ID, n.ID
	}
	if c.Later || c.Adopted != nil {
		return &c, nil
	}
	return &c, checkNamespaceOwners(c.Name, &c.Spec, s.tasks)
}

// checkNamespaceOwners refuses the start of a task while a container doesn't run whose PID or IPC namespace it shares.
func checkNamespaceOwners(name string, t *spec.TaskSpec, tasks map[string]*task) error {
	for _, ns := range t.SharedNamespaces() {
		switch other := tasks[*ns.Of]; {
		case other == nil:
			return failf(ErrInvalid, "task %s: the container of its --%s was removed: create the task again", name, ns.Kind)
		case !other.Live():
			return failf(ErrInvalid, "task %s: cannot join the %s namespace of a non running container: start %s first",
				name, ns.Kind, other.Name)
		}
	}
	return nil
}
