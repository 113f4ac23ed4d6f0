package client

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// levelUserAttach is the feature level that has attached containers, but no calls for them.
const levelUserAttach = levels.Owners

var errAttachLevel = errors.New("this needs all managers at feature level 7: upgrade Shoal there")

// userAttach keeps the CNI plugin working on managers during an upgrade from that level. It
// makes the calls of a user instead.
type userAttach struct{ rpc.ControlClient }

// ListAttachable implements attachCalls.
func (u userAttach) ListAttachable(ctx context.Context, req *shoalv1.ListAttachableRequest) (*shoalv1.ListAttachableResponse, error) {
	if req.GetRef() == "" {
		return nil, connect.NewError(connect.CodeFailedPrecondition, errAttachLevel)
	}
	resp, err := u.ListNetworks(ctx, &shoalv1.ListNetworksRequest{Refs: []string{req.GetRef()}})
	if err != nil {
		return nil, err
	}
	return &shoalv1.ListAttachableResponse{Networks: resp.GetNetworks()}, nil
}

// ListAttached implements attachCalls.
func (u userAttach) ListAttached(ctx context.Context, r *shoalv1.ListAttachedRequest) (*shoalv1.ListAttachedResponse, error) {
	if r.GetSeen() != 0 {
		sleep.For(ctx, watchPoll)
	}
	resp, err := u.ListTasks(ctx, &shoalv1.ListTasksRequest{Node: r.GetNode(), All: true})
	if err != nil {
		return nil, err
	}
	differs := func(want, got string) bool { return want != "" && want != got }
	return &shoalv1.ListAttachedResponse{Tasks: slices.DeleteFunc(resp.GetTasks(), func(t *shoalv1.Task) bool {
		o, like := t.GetSpec().GetOwner(), r.GetOwner()
		return o == nil || differs(r.GetTask(), t.GetId()) || differs(like.GetKind(), o.GetKind()) || differs(like.GetId(), o.GetId()) || differs(like.GetNetns(), o.GetNetns())
	})}, nil
}

// ChangeAttached implements attachCalls.
func (u userAttach) ChangeAttached(ctx context.Context, req *shoalv1.ChangeAttachedRequest) (*shoalv1.ChangeAttachedResponse, error) {
	out := &shoalv1.ChangeAttachedResponse{}
	var err error
	switch r := req.GetChange().(type) {
	case *shoalv1.ChangeAttachedRequest_Create:
		var made *shoalv1.CreateTaskResponse
		if made, err = u.CreateTask(ctx, r.Create); err == nil {
			out.Task = made.GetTask()
		}
	case *shoalv1.ChangeAttachedRequest_Connect:
		_, err = u.ConnectNetwork(ctx, r.Connect)
	case *shoalv1.ChangeAttachedRequest_Disconnect:
		_, err = u.DisconnectNetwork(ctx, r.Disconnect)
	case *shoalv1.ChangeAttachedRequest_Remove:
		_, err = u.StopTask(ctx, &shoalv1.StopTaskRequest{Ref: r.Remove, Remove: true})
	default:
		err = connect.NewError(connect.CodeFailedPrecondition, errAttachLevel)
	}
	return out, err
}
