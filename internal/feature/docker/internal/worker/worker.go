// Package worker lets a worker's Docker socket make the calls of a manager's. It turns each into the call by which a node
// asks for its own containers and bridge networks, and which the leader checks.
package worker

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/spec"
)

// Client returns a client that sees and changes only what the node with an ID has.
func Client(c *client.Client, node string) *client.Client {
	own := *c
	own.Control = control{c.Control, c.Node, node}
	return &own
}

type control struct {
	rpc.ControlClient
	local rpc.NodeClient
	node  string
}

// change sends a change of a task, and returns an empty answer of the caller's type.
func change[A any](ctx context.Context, c control, r *shoalv1.ChangeOwnTaskRequest) (*A, error) {
	r.Node = c.node
	if _, err := c.ChangeOwnTask(ctx, r); err != nil {
		return nil, err
	}
	return new(A), nil
}

func (c control) CreateTask(ctx context.Context, r *shoalv1.CreateTaskRequest) (*shoalv1.CreateTaskResponse, error) {
	resp, err := c.ChangeOwnTask(ctx, &shoalv1.ChangeOwnTaskRequest{
		Node: c.node, Change: &shoalv1.ChangeOwnTaskRequest_Create{Create: r},
	})
	if err != nil {
		return nil, err
	}
	return &shoalv1.CreateTaskResponse{Task: resp.GetTask()}, nil
}

func (c control) StartTask(ctx context.Context, r *shoalv1.StartTaskRequest) (*shoalv1.StartTaskResponse, error) {
	return change[shoalv1.StartTaskResponse](ctx, c,
		&shoalv1.ChangeOwnTaskRequest{Change: &shoalv1.ChangeOwnTaskRequest_Start{Start: r}})
}

func (c control) StopTask(ctx context.Context, r *shoalv1.StopTaskRequest) (*shoalv1.StopTaskResponse, error) {
	return change[shoalv1.StopTaskResponse](ctx, c,
		&shoalv1.ChangeOwnTaskRequest{Change: &shoalv1.ChangeOwnTaskRequest_Stop{Stop: r}})
}

func (c control) RenameTask(ctx context.Context, r *shoalv1.RenameTaskRequest) (*shoalv1.RenameTaskResponse, error) {
	return change[shoalv1.RenameTaskResponse](ctx, c,
		&shoalv1.ChangeOwnTaskRequest{Change: &shoalv1.ChangeOwnTaskRequest_Rename{Rename: r}})
}

func (c control) UpdateTask(ctx context.Context, r *shoalv1.UpdateTaskRequest) (*shoalv1.UpdateTaskResponse, error) {
	return change[shoalv1.UpdateTaskResponse](ctx, c,
		&shoalv1.ChangeOwnTaskRequest{Change: &shoalv1.ChangeOwnTaskRequest_Update{Update: r}})
}

func (c control) ConnectNetwork(ctx context.Context, r *shoalv1.ConnectNetworkRequest) (*shoalv1.ConnectNetworkResponse, error) {
	return change[shoalv1.ConnectNetworkResponse](ctx, c,
		&shoalv1.ChangeOwnTaskRequest{Change: &shoalv1.ChangeOwnTaskRequest_Connect{Connect: r}})
}

func (c control) DisconnectNetwork(ctx context.Context, r *shoalv1.DisconnectNetworkRequest) (*shoalv1.DisconnectNetworkResponse, error) {
	return change[shoalv1.DisconnectNetworkResponse](ctx, c,
		&shoalv1.ChangeOwnTaskRequest{Change: &shoalv1.ChangeOwnTaskRequest_Disconnect{Disconnect: r}})
}

// ListTasks asks the node itself. It finds tasks only by their whole IDs.
func (c control) ListTasks(ctx context.Context, r *shoalv1.ListTasksRequest) (*shoalv1.ListTasksResponse, error) {
	resp, err := c.local.LocalTasks(ctx, &shoalv1.LocalTasksRequest{})
	if err != nil {
		return nil, err
	}
	out, refs := &shoalv1.ListTasksResponse{}, r.GetRefs()
	for _, local := range resp.GetTasks() {
		if t := local.GetTask(); (len(refs) == 0 || slices.Contains(refs, t.GetId())) && (r.GetAll() || !client.Ended(t)) {
			out.Tasks = append(out.Tasks, t)
		}
	}
	if len(out.GetTasks()) < len(refs) {
		return nil, connect.NewError(connect.CodeNotFound, errors.New("this node has no task "+spec.Few(refs)))
	}
	return out, nil
}

// ListServices finds none.
func (control) ListServices(_ context.Context, r *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error) {
	if len(r.GetRefs()) > 0 {
		return nil, connect.NewError(connect.CodeNotFound, errors.New("a worker doesn't know services: run this on a manager"))
	}
	return &shoalv1.ListServicesResponse{}, nil
}

// ListNetworks lists the node's bridges. By a ref it also finds the other networks that its containers may be on.
func (c control) ListNetworks(ctx context.Context, r *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error) {
	out, refs := &shoalv1.ListNetworksResponse{}, r.GetRefs()
	if len(refs) == 0 {
		refs = []string{""}
	}
	for _, ref := range refs {
		resp, err := c.ListOwnNetworks(ctx, &shoalv1.ListOwnNetworksRequest{Node: c.node, Ref: ref})
		if err != nil {
			return nil, err
		}
		out.Networks = append(out.Networks, resp.GetNetworks()...)
	}
	return out, nil
}

func (c control) CreateNetwork(ctx context.Context, r *shoalv1.CreateNetworkRequest) (*shoalv1.CreateNetworkResponse, error) {
	resp, err := c.ChangeOwnNetwork(ctx, &shoalv1.ChangeOwnNetworkRequest{
		Node: c.node, Change: &shoalv1.ChangeOwnNetworkRequest_Create{Create: r},
	})
	if err != nil {
		return nil, err
	}
	return &shoalv1.CreateNetworkResponse{Network: resp.GetNetwork()}, nil
}

func (c control) RemoveNetwork(ctx context.Context, r *shoalv1.RemoveNetworkRequest) (*shoalv1.RemoveNetworkResponse, error) {
	if _, err := c.ChangeOwnNetwork(ctx, &shoalv1.ChangeOwnNetworkRequest{
		Node: c.node, Change: &shoalv1.ChangeOwnNetworkRequest_Remove{Remove: r.GetRef()},
	}); err != nil {
		return nil, err
	}
	return &shoalv1.RemoveNetworkResponse{}, nil
}
