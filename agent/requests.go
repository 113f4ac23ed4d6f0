package agent

import (
	"context"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/apierr"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Requests returns this node's counts of connections to a service in the last hour.
func (a *nodeAPI) Requests(ctx context.Context, req *connect.Request[shoalv1.RequestsRequest]) (*connect.Response[shoalv1.RequestsResponse], error) {
	m, err := a.need(ctx)
	if err != nil {
		return nil, err
	}
	if req.Msg.Service == "" {
		return nil, apierr.Invalid("the request names no service: set its ID")
	}
	return connect.NewResponse(&shoalv1.RequestsResponse{Minutes: m.requests.Minutes(req.Msg.Service)}), nil
}
