package api

import (
	"context"
	"fmt"
	"net/http"
	"slices"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

func isNodeBridge(n *shoalv1.Network) bool { return spec.IsNodeBridge(n.GetName(), n.GetNode()) }

// bridgeOf returns the ID of a node's network "bridge", and creates that network if the node has none.
func (e engine) bridgeOf(ctx context.Context, node string) (string, error) {
	id, err := e.findBridge(ctx, node)
	if id != "" || err != nil {
		return id, err
	}
	n, err := e.CreateNetwork(ctx, &shoalv1.CreateNetworkRequest{Name: spec.NodeBridge(node), Driver: spec.DriverBridge, Node: node, Engine: node})
	if isStatus(err, http.StatusConflict) { // another request was faster
		if id, _ = e.findBridge(ctx, node); id != "" {
			return id, nil
		}
	}
	if err != nil {
		return "", fmt.Errorf("create the network bridge of this node: %w", err)
	}
	return n.GetId(), nil
}

func (e engine) findBridge(ctx context.Context, node string) (id string, _ error) {
	all, _, err := e.Networks(ctx)
	if i := slices.IndexFunc(all, func(n *shoalv1.Network) bool { return isNodeBridge(n) && n.GetNode() == node }); i >= 0 {
		id = all[i].GetId()
	}
	return id, err
}

// withSubnet returns the shown network "bridge" with its subnet, which scripts read before they start a container. It
// returns the network as it is if this socket can't create one.
func (s *Server) withSubnet(ctx context.Context, bridge *shoalv1.Network) *shoalv1.Network {
	m, err := s.info(ctx)
	e := s.engineOf(m)
	if err != nil || s.readOnly || !e.assigned() {
		return bridge
	}
	ctx, cancel := context.WithTimeout(ctx, askTime)
	defer cancel()
	if _, err := e.bridgeOf(ctx, e.id()); err != nil {
		return bridge
	}
	if n, err := s.shownNetwork(ctx, bridge.GetId()); err == nil {
		return n
	}
	return bridge
}
