package client

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/api/shoal/v1/shoalv1connect"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// levelUserAttach is the feature level that has attached containers, but no calls for them.
const levelUserAttach = levels.Owners

var errAttachLevel = errors.New("this needs all managers at feature level 7: upgrade Shoal there")

// userAttach keeps the CNI plugin working on managers during an upgrade from that level. It
// makes the calls of a user instead.
type userAttach struct{ shoalv1connect.ControlClient }

// ListAttachable implements attachCalls.
func (u userAttach) ListAttachable(ctx context.Context, req *connect.Request[shoalv1.ListAttachableRequest]) (*connect.Response[shoalv1.ListAttachableResponse], error) {
	if req.Msg.GetRef() == "" {
		return nil, connect.NewError(connect.CodeFailedPrecondition, errAttachLevel)
	}
	resp, err := u.ListNetworks(ctx, connect.NewRequest(&shoalv1.ListNetworksRequest{Refs: []string{req.Msg.GetRef()}}))
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(&shoalv1.ListAttachableResponse{Networks: resp.Msg.GetNetworks()}), nil
}

// ListAttached implements attachCalls.
func (u userAttach) ListAttached(ctx context.Context, req *connect.Request[shoalv1.ListAttachedRequest]) (*connect.Response[shoalv1.ListAttachedResponse], error) {
	r := req.Msg
	if r.GetSeen() != 0 {
		sleep.For(ctx, watchPoll)
	}
	resp, err := u.ListTasks(ctx, connect.NewRequest(&shoalv1.ListTasksRequest{Node: r.GetNode(), All: true}))
	if err != nil {
		return nil, err
	}
	differs := func(want, got string) bool { return want != "" && want != got }
	return connect.NewResponse(&shoalv1.ListAttachedResponse{Tasks: slices.DeleteFunc(resp.Msg.GetTasks(), func(t *shoalv1.Task) bool {
		o, like := t.GetSpec().GetOwner(), r.GetOwner()
		return o == nil || differs(r.GetTask(), t.GetId()) || differs(like.GetKind(), o.GetKind()) || differs(like.GetId(), o.GetId()) || differs(like.GetNetns(), o.GetNetns())
	})}), nil
}

// ChangeAttached implements attachCalls.
func (u userAttach) ChangeAttached(ctx context.Context, req *connect.Request[shoalv1.ChangeAttachedRequest]) (*connect.Response[shoalv1.ChangeAttachedResponse], error) {
	out := &shoalv1.ChangeAttachedResponse{}
	var err error
	switch r := req.Msg.GetChange().(type) {
	case *shoalv1.ChangeAttachedRequest_Create:
		var made *connect.Response[shoalv1.CreateTaskResponse]
		if made, err = u.CreateTask(ctx, connect.NewRequest(r.Create)); err == nil {
			out.Task = made.Msg.GetTask()
		}
	case *shoalv1.ChangeAttachedRequest_Connect:
		_, err = u.ConnectNetwork(ctx, connect.NewRequest(r.Connect))
	case *shoalv1.ChangeAttachedRequest_Disconnect:
		_, err = u.DisconnectNetwork(ctx, connect.NewRequest(r.Disconnect))
	case *shoalv1.ChangeAttachedRequest_Remove:
		_, err = u.StopTask(ctx, connect.NewRequest(&shoalv1.StopTaskRequest{Ref: r.Remove, Remove: true}))
	default:
		err = connect.NewError(connect.CodeFailedPrecondition, errAttachLevel)
	}
	return connect.NewResponse(out), err
}
