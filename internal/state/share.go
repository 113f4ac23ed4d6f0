package state

import (
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// sharing judges a task that is to run in the network namespace of another
// (spec.TaskSpec.NetworkOf), and returns it with that task's ID and node. The rules and the
// reasons are Docker's.
func (s *State) sharing(c CreateTask) (CreateTask, error) {
	fail := func(format string, args ...any) (CreateTask, error) {
		return c, failf(ErrInvalid, "task %s: "+format, append([]any{c.Name}, args...)...)
	}
	if err := c.Spec.CheckSharing(); err != nil {
		return fail("%w", err)
	}
	if len(c.Ports) > 0 {
		return fail("%w", spec.ErrSharingPorts)
	}
	if len(c.Networks) > 0 {
		return fail("%w", spec.ErrSharingNetworks)
	}
	other, err := s.task(c.Spec.NetworkOf)
	if err != nil {
		return fail("--network container:%s: %w", c.Spec.NetworkOf, err)
	}
	if id := other.Spec.NetworkOf; id != "" { // then both are in a third one's
		if other = s.tasks[id]; other == nil {
			return fail("--network container:%s: that task was removed", c.Spec.NetworkOf)
		}
	}
	if c.Later && s.rules >= levels.V1_1 && s.nodes[other.Node] != nil { // the other must run only at the start
		err = other.notForeign("share the network of")
	} else {
		err = s.shareable(c.Name, other)
	}
	if err != nil {
		return c, err
	}
	if c.Node != "" {
		n, err := s.node(c.Node)
		if err != nil {
			return c, err
		}
		if n.ID != other.Node {
			return fail("the task shares the network of task %s, which is on node %s: omit --node", other.Name, s.nodes[other.Node].Name)
		}
	}
	c.Spec = c.Spec.Clone()
	c.Spec.NetworkOf, c.Node = other.ID, other.Node
	c.Networks = []spec.NetworkAttachment{{Network: spec.NoneNetwork}} // none of its own
	return c, nil
}

// shareable tells whether a task that is about to start can share another's network.
func (s *State) shareable(name string, other *task) error {
	if other == nil {
		return failf(ErrInvalid, "task %s: the task whose network it shares was removed: create a new task with 'shoal run'", name)
	}
	if err := other.notForeign("share the network of"); err != nil {
		return err
	}
	if !other.Live() || s.nodes[other.Node] == nil {
		return failf(ErrInvalid, "task %s: cannot join network of a non running container: task %s is %s", name, other.Name, other.Status.State)
	}
	return nil
}
