package attached

import (
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// owner is a node that asks for its own containers and bridge networks. rights.go has what it may ask for.
type owner struct {
	st     *state.State
	node   string // ID
	worker bool
}

func ownerOf(st *state.State, node string) owner {
	return owner{st, node, st.RoleOf(node) != spec.RoleManager}
}

// judge calls fn with the rights of a node, and returns its error as one of the API.
func (s *Containers) judge(node string, fn func(owner) error) (refused error) {
	if err := s.h.Answer(func(st *state.State) error {
		refused = fn(ownerOf(st, node))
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
	}
	if err := o.mayUse(n, spec.TaskSpec{}); err != nil {
		return spec.Network{}, err
	}
	return n, nil
}

// attachable returns a network to which the node may attach containers of other programs.
func (o owner) attachable(ref string) (spec.Network, error) {
	n, err := o.st.Attachable(o.node, ref)
	if err == nil {
		err = o.mayUse(n, spec.TaskSpec{Owner: spec.Owner{Kind: spec.OwnerCNI}})
	}
	if err != nil {
		return spec.Network{}, err
	}
	return n, nil
}
