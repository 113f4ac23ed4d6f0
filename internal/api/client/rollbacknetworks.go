package client

import (
	"context"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// RollbackNetworks returns the IDs of the networks that a rollback of a service or a stack, or the promotion of a canary,
// puts a service on. A prune keeps them. It leaves out the stacks that the caller may not roll back.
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
	for stack := range stacks {
		former, err := c.Control.ShowFormerDeploy(ctx, &shoalv1.ShowFormerDeployRequest{Stack: stack})
		switch connect.CodeOf(err) {
		case connect.CodeNotFound, connect.CodePermissionDenied:
			continue
		}
		if err != nil {
			return nil, err
		}
		specs = append(specs, former.GetServices()...)
	}
	ids := map[string]bool{}
	for _, sp := range specs {
		for _, a := range sp.GetNetworks() {
			ids[a.GetNetwork()] = true
		}
	}
	return ids, nil
}
