package attached

import (
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// owner has the rights of a node over the containers and bridge networks of its Docker socket (docs/reference/trust.md).
type owner struct {
	st     *state.State
	node   string // ID
	worker bool
}

// judge calls fn with the rights of a node, and returns its error as one of the API.
func (s *Containers) judge(node string, fn func(owner) error) (refused error) {
	if err := s.h.Answer(func(st *state.State) error {
		refused = fn(owner{st, node, st.RoleOf(node) != spec.RoleManager})
		return nil
	}); err != nil {
		return err
	}
	return leader.AsError(refused)
}

func denied(format string, args ...any) error {
	return connect.NewError(connect.CodePermissionDenied, fmt.Errorf(format, args...))
}

// onManager advises how a manager gives the node a container.
func (o owner) onManager() string {
	n, _ := o.st.NodeByID(o.node)
	return "use " + advice.RunOnNode.For(n.Name) + " on a manager"
}

// task returns a task of the node by its whole ID.
func (o owner) task(id string) (spec.Task, error) {
	t, ok := o.st.TaskByID(id)
	if !ok || t.Node != o.node {
		return t, &state.NotFoundError{Kind: "task of this node", Ref: id}
	}
	return t, nil
}

// bridges returns the node's bridge networks.
func (o owner) bridges() []spec.Network {
	return slices.DeleteFunc(o.st.Networks(), func(n spec.Network) bool { return n.Node != o.node })
}

// network returns a network that the node's containers may be on. Its own bridges come first.
func (o owner) network(ref string) (spec.Network, error) {
	n, err := o.st.Network(ref)
	if err != nil || n.ID != ref {
		for _, own := range o.bridges() {
			if own.Name == ref {
				n, err = own, nil
			}
		}
	}
	switch {
	case err != nil || n.ID == spec.HostNetwork || n.ID == spec.NoneNetwork:
		return n, err
	case n.Node != "" && n.Node != o.node:
		return spec.Network{}, &state.NotFoundError{Kind: "network", Ref: ref}
	case !o.worker:
		return n, nil
	case n.OnLAN() || n.ConfigOnly():
		return spec.Network{}, denied("network %s is for the LAN, where only managers put containers: %s", n.Name, o.onManager())
	case n.Unattachable || n.Node == "" && n.Asked != nil && !n.Asked.Attachable:
		return spec.Network{}, denied("network %s not manually attachable: create it with --attachable, or run the container on a manager", n.Name)
	}
	return n, nil
}

// mayJoin returns the ID of a network, if a container of the node may be on it with some names.
func (o owner) mayJoin(ref string, byWorker bool, names []string) (string, error) {
	n, err := o.network(ref)
	if err == nil {
		err = o.mayHaveNames(n, byWorker, names)
	}
	return n.ID, err
}

// mayHaveNames refuses names with which a container would get the clients of services, of Shoal's own tasks, or of hosts
// outside. Names that only its own node answers are the node's affair.
func (o owner) mayHaveNames(n spec.Network, byWorker bool, names []string) error {
	if len(names) > maxAliases+1 {
		return leader.Invalid(fmt.Errorf("%d aliases on one network: use %d at most", len(names)-1, maxAliases))
	}
	if !n.Wired() || n.Node != "" || byWorker && n.Name == spec.DefaultNetwork {
		return nil
	}
	for _, name := range names {
		if _, err := o.st.CheckAttachedName(o.node, n.ID, name, spec.TaskSpec{}); err != nil {
			return denied("%w", err)
		}
	}
	return nil
}
