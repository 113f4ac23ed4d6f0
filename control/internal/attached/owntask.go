package attached

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// ChangeOwnTask stops, starts or removes a task of the calling node. The caller may be a worker, which can end its
// programs anyway. It gains nothing by a start: see mayStart.
func (s *Containers) ChangeOwnTask(
	ctx context.Context, req *connect.Request[shoalv1.ChangeOwnTaskRequest],
) (*connect.Response[shoalv1.ChangeOwnTaskResponse], error) {
	node, stop, start := req.Msg.GetNode(), req.Msg.GetStop(), req.Msg.GetStart()
	if stop == nil && start == nil {
		return nil, leader.Invalid(errors.New("the request has no change"))
	}
	if err := s.spendAttaching(ctx, node); err != nil {
		return nil, err
	}
	id := stop.GetRef() + start.GetRef()
	var refused error
	err := s.h.Answer(func(st *state.State) error {
		t, ok := st.TaskByID(id)
		if !ok || t.Node != node {
			return &state.NotFoundError{Kind: "task of this node", Ref: id}
		}
		if start != nil {
			refused = mayStart(st, t)
		}
		return nil
	})
	switch {
	case err != nil:
	case refused != nil:
		err = connect.NewError(connect.CodePermissionDenied, refused)
	case start != nil:
		_, err = s.tasks.StartTask(ctx, connect.NewRequest(start))
	default:
		_, err = s.tasks.StopTask(ctx, connect.NewRequest(stop))
	}
	return connect.NewResponse(&shoalv1.ChangeOwnTaskResponse{}), err
}

// mayStart refuses a start that would give a worker what it doesn't have now: secrets, configs, or a network to
// which it can't attach containers.
func mayStart(st *state.State, t spec.Task) error {
	if n, _ := st.NodeByID(t.Node); n.Role == spec.RoleManager || t.Live() {
		return nil
	}
	if len(t.Spec.Secrets)+len(t.Spec.Configs) > 0 {
		return fmt.Errorf("task %s has secrets or configs, so a worker can't start it: start it on a manager", t.Name)
	}
	for _, a := range t.Attachments {
		if n, err := st.Network(a.Network); err == nil && n.Unattachable {
			return fmt.Errorf("task %s is on network %s, which isn't attachable, so a worker can't start it: "+
				"start it on a manager", t.Name, n.Name)
		}
	}
	return nil
}
