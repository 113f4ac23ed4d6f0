package client

import (
	"context"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// RollbackNetworks returns the IDs of the networks that a rollback of a service or a stack, or the promotion of a canary,
// puts a service on. A prune keeps them.
func (c *Client) RollbackNetworks(ctx context.Context) (map[string]bool, error) {
	services, err := c.Services(ctx)
	if err != nil {
		return nil, err
	}
	var specs []*shoalv1.ServiceSpec
	stacks := map[string]bool{}
	for _, v := range services {
		specs = append(specs, v.GetPreviousSpec(), v.GetCanary().GetSpec())
		stacks[v.GetSpec().GetLabels()[spec.LabelStack]] = true
	}
	delete(stacks, "")
	ids := map[string]bool{}
	for stack := range stacks {
		history, err := c.Control.ListDeploys(ctx, &shoalv1.ListDeploysRequest{Stack: stack})
		if err != nil && connect.CodeOf(err) != connect.CodeUnimplemented {
			return nil, err
		}
		for _, id := range history.GetNetworks() {
			ids[id] = true
		}
	}
	for _, sp := range specs {
		for _, a := range sp.GetNetworks() {
			ids[a.GetNetwork()] = true
		}
	}
	return ids, nil
}
