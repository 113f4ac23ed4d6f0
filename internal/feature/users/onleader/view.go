package onleader

import (
	"cmp"
	"context"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/feature/users/onleader/rights"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Lists are the calls that a read-only API may see, and the images of the nodes.
type Lists interface {
	rights.Held
	ListServices(context.Context, *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error)
	ListTasks(context.Context, *shoalv1.ListTasksRequest) (*shoalv1.ListTasksResponse, error)
	ListNetworks(context.Context, *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error)
	ListNodes(context.Context, *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error)
}

// ReadView answers a container whose API is read-only.
func (s *Users) ReadView(ctx context.Context, r *shoalv1.ReadViewRequest) (*shoalv1.ReadViewResponse, error) {
	has := false
	if err := s.h.Answer(func(st *state.State) error {
		t, _ := st.TaskByID(r.Task)
		has = t.Node == r.Node && t.Spec.API == spec.APIReadOnly && !t.Status.State.Ended()
		return nil
	}); err != nil {
		return nil, err
	}
	if !has {
		return nil, access.Refusal("the node runs no task %.80q with a read-only API", r.Task)
	}
	resp := &shoalv1.ReadViewResponse{}
	var err error
	switch list := r.List.(type) {
	case *shoalv1.ReadViewRequest_Services:
		resp.Services, err = listed(ctx, s.lists.ListServices, list.Services, (*shoalv1.ListServicesResponse).GetServices)
	case *shoalv1.ReadViewRequest_Tasks:
		resp.Tasks, err = listed(ctx, s.lists.ListTasks, list.Tasks, (*shoalv1.ListTasksResponse).GetTasks)
	case *shoalv1.ReadViewRequest_Networks:
		resp.Networks, err = listed(ctx, s.lists.ListNetworks, list.Networks, (*shoalv1.ListNetworksResponse).GetNetworks)
	case *shoalv1.ReadViewRequest_Nodes:
		resp.Nodes, err = listed(ctx, s.lists.ListNodes, list.Nodes, (*shoalv1.ListNodesResponse).GetNodes)
	}
	access.Hide(resp, access.Discovery, nil)
	return resp, err
}

func listed[Q, A, T any](ctx context.Context, call func(context.Context, *Q) (*A, error),
	request *Q, list func(*A) []T,
) ([]T, error) {
	resp, err := call(ctx, cmp.Or(request, new(Q)))
	if err != nil {
		return nil, err
	}
	return list(resp), nil
}
