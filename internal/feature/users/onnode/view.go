package onnode

import (
	"context"
	"net/http"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/access"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/spec"
)

// maxViews bounds the questions that a node's containers ask at once. A worker's reports share a limit with them.
const maxViews = 4

// ReadOnlyDocker returns the server of Docker's API for a task whose API is read-only; nil: there is none.
func (g *Gate) ReadOnlyDocker(t spec.Task) http.Handler {
	if g.cfg.Docker.ReadOnly == nil {
		return nil
	}
	a := access.Actor{Name: "task:" + t.Name, Source: g.cfg.Self().Name, Via: access.ViaDocker}
	v := &view{g: g, task: t.ID, own: g.As(a)}
	c := &client.Client{
		Socket:  g.cfg.Socket,
		Control: viewControl{rpc.NewControlClient(refusing{}, "http://shoal"), v},
		Node:    viewNode{rpc.NewNodeClient(refusing{}, "http://shoal"), v},
		Local:   viewLocal{rpc.NewLocalClient(refusing{}, "http://shoal"), v},
	}
	return g.cfg.Docker.ReadOnly(c, func(request string) { g.refuse(a, "docker request", request, errReadOnly()) })
}

func errReadOnly() error { return access.Refusal("the task's API is read-only") }

// refusing answers all calls that the view doesn't replace.
type refusing struct{}

// Do implements connect.HTTPClient.
func (refusing) Do(r *http.Request) (*http.Response, error) {
	if r.Body != nil {
		_ = r.Body.Close()
	}
	return nil, errReadOnly()
}

// view has what service discovery needs, on managers and on workers.
type view struct {
	g    *Gate
	task string
	own  *client.Client
}

func (v *view) read(ctx context.Context, req *shoalv1.ReadViewRequest) (*shoalv1.ReadViewResponse, error) {
	select {
	case v.g.views <- struct{}{}:
		defer func() { <-v.g.views }()
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	req.Node, req.Task = v.g.cfg.Self().NodeID, v.task
	return v.g.managers.ReadView(ctx, req)
}

type viewControl struct {
	rpc.ControlClient
	*view
}

func (v viewControl) ListServices(ctx context.Context, req *shoalv1.ListServicesRequest) (*shoalv1.ListServicesResponse, error) {
	resp, err := v.read(ctx, &shoalv1.ReadViewRequest{List: &shoalv1.ReadViewRequest_Services{Services: req}})
	return &shoalv1.ListServicesResponse{Services: resp.GetServices()}, err
}

func (v viewControl) ListTasks(ctx context.Context, req *shoalv1.ListTasksRequest) (*shoalv1.ListTasksResponse, error) {
	resp, err := v.read(ctx, &shoalv1.ReadViewRequest{List: &shoalv1.ReadViewRequest_Tasks{Tasks: req}})
	return &shoalv1.ListTasksResponse{Tasks: resp.GetTasks()}, err
}

func (v viewControl) ListNetworks(ctx context.Context, req *shoalv1.ListNetworksRequest) (*shoalv1.ListNetworksResponse, error) {
	resp, err := v.read(ctx, &shoalv1.ReadViewRequest{List: &shoalv1.ReadViewRequest_Networks{Networks: req}})
	return &shoalv1.ListNetworksResponse{Networks: resp.GetNetworks()}, err
}

func (v viewControl) ListNodes(ctx context.Context, req *shoalv1.ListNodesRequest) (*shoalv1.ListNodesResponse, error) {
	resp, err := v.read(ctx, &shoalv1.ReadViewRequest{List: &shoalv1.ReadViewRequest_Nodes{Nodes: req}})
	return &shoalv1.ListNodesResponse{Nodes: resp.GetNodes()}, err
}

type viewNode struct {
	rpc.NodeClient
	*view
}

func (v viewNode) LocalTasks(ctx context.Context, req *shoalv1.LocalTasksRequest) (*shoalv1.LocalTasksResponse, error) {
	if node := rpc.Outgoing(ctx).Get(peer.NodeHeader); node != "" && node != v.g.cfg.Self().NodeID {
		return nil, errReadOnly()
	}
	resp, err := v.own.Node.LocalTasks(rpc.OnNode(ctx, ""), &shoalv1.LocalTasksRequest{Ref: req.Ref})
	if err == nil {
		access.Hide(resp, access.Discovery, nil)
	}
	return resp, err
}

// LocalEvents are always those of this node. The server filters them.
func (v viewNode) LocalEvents(ctx context.Context, req *shoalv1.EventsRequest) (rpc.ServerStreamForClient[shoalv1.Event], error) {
	return v.own.Node.LocalEvents(rpc.OnNode(ctx, ""), req)
}

type viewLocal struct {
	rpc.LocalClient
	*view
}

// Info calls the node a manager, because it answers as one.
func (v viewLocal) Info(ctx context.Context, req *shoalv1.InfoRequest) (*shoalv1.InfoResponse, error) {
	is, err := v.own.Local.Info(ctx, req)
	if err != nil {
		return nil, err
	}
	out := &shoalv1.InfoResponse{
		Version: is.Version, Cluster: is.Cluster, Solo: is.Solo, ClusterLevel: is.ClusterLevel, Machine: is.Machine,
		Node: &shoalv1.NodeInfo{
			Id: is.GetNode().GetId(), Name: is.GetNode().GetName(), Addr: is.GetNode().GetAddr(), Role: spec.RoleManager,
		},
	}
	return out, nil
}
