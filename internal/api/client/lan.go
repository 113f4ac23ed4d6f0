package client

import (
	"context"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// CreateNetworkConfig creates a config-only network for req.Node, or else for the agent's node.
// A worker can create one for itself, and then learns only its ID.
func (c *Client) CreateNetworkConfig(ctx context.Context, req *shoalv1.CreateNetworkRequest) (*shoalv1.Network, error) {
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil {
		return nil, err
	}
	self := info.GetNode()
	if req.ConfigOnly = true; req.GetNode() == "" || req.GetNode() == self.GetName() {
		req.Node = self.GetId()
	}
	if self.GetRole() != spec.RoleWorker || req.GetNode() != self.GetId() {
		return c.CreateNetwork(ctx, req)
	}
	resp, err := c.Control.ConfigureNetwork(ctx, &shoalv1.ConfigureNetworkRequest{Node: self.GetId(), Create: req})
	if err != nil {
		return nil, err
	}
	return &shoalv1.Network{Id: resp.GetId()}, nil
}

// RemoveWorkerConfig removes a worker's own config-only network. It reports false if the agent's node is no worker, or
// has no such network.
func (c *Client) RemoveWorkerConfig(ctx context.Context, ref string) (bool, error) {
	info, err := c.Local.Info(ctx, &shoalv1.InfoRequest{})
	if err != nil || info.GetNode().GetRole() != spec.RoleWorker {
		return false, nil //nolint:nilerr // the caller's next request meets it again
	}
	_, err = c.Control.ConfigureNetwork(ctx, &shoalv1.ConfigureNetworkRequest{Node: info.GetNode().GetId(), Remove: ref})
	return err == nil || connect.CodeOf(err) == connect.CodeFailedPrecondition, err
}
