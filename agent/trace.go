package agent

import (
	"context"
	"errors"
	"fmt"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/trace"
)

// Trace finds out what this node's kernel would do with a packet.
func (a *nodeAPI) Trace(ctx context.Context, req *connect.Request[shoalv1.TraceRequest]) (*connect.Response[shoalv1.TraceResponse], error) {
	m, err := a.need(ctx)
	if err != nil {
		return nil, err
	}
	if a.cfg.Tracer == nil {
		return nil, connect.NewError(connect.CodeUnimplemented, fmt.Errorf("node %s can't trace packets", m.name()))
	}
	if err := a.adopted(ctx, m); err != nil {
		return nil, err
	}
	resp, err := a.cfg.Tracer.Walk(ctx, req.Msg, m.kernel.TraceNode(ctx, m.ident.Cluster.DataPathPort))
	if errors.Is(err, trace.ErrRequest) {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("trace on node %s: %w", m.name(), err))
	}
	resp.Node = m.name()
	return connect.NewResponse(resp), nil
}
