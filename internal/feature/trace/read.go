package trace

import (
	"context"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/client"
	"github.com/shoalnet/shoal/internal/api/rpc"
)

// nodeWait is how long a node has to answer.
const nodeWait = 5 * time.Second

// onNode turns a call of the API into one that goes to a node, by its ID.
func onNode[Q, A any](call func(context.Context, *Q) (*A, error), wait time.Duration) func(context.Context, string, *Q) (*A, error) {
	return func(ctx context.Context, node string, req *Q) (*A, error) {
		ctx, cancel := context.WithTimeout(ctx, wait)
		defer cancel()
		return call(rpc.OnNode(ctx, node), req)
	}
}

// Read reads what a trace needs of the cluster.
func Read(ctx context.Context, api *client.Client) (Cluster, error) {
	out := Cluster{
		Walk: onNode(api.Node.Trace, nodeWait), Probe: onNode(api.Node.Probe, nodeWait), Routes: api.Routes,
		Evidence: onNode(api.Node.Evidence, nodeWait), Attempt: onNode(api.Node.Attempt, nodeWait+requestWait),
	}
	var err error
	if out.Nodes, _, err = api.Nodes(ctx); err != nil {
		return out, err
	}
	if out.Networks, _, err = api.Networks(ctx); err != nil {
		return out, err
	}
	if out.Services, err = api.Services(ctx); err != nil {
		return out, err
	}
	if out.Addresses, err = api.Addresses(ctx); err != nil {
		return out, err
	}
	out.Tasks, err = api.Tasks(ctx, &shoalv1.ListTasksRequest{All: true})
	return out, err
}
