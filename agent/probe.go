package agent

import (
	"context"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// Probe checks the path to another node now: the regular probes notice a change only after seconds.
func (a *nodeAPI) Probe(ctx context.Context, req *connect.Request[shoalv1.ProbeRequest]) (*connect.Response[shoalv1.ProbeResponse], error) {
	m, err := a.need(ctx)
	if err != nil {
		return nil, err
	}
	resp := &shoalv1.ProbeResponse{Finding: m.paths.Probe(ctx, req.Msg.Node, req.Msg.Encrypted)}
	return connect.NewResponse(resp), ctx.Err()
}
