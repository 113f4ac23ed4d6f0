package agent

import (
	"context"
	"errors"
	"fmt"
	"net/netip"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/overlay"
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
	resp, err := a.cfg.Tracer.Walk(ctx, req.Msg, m.traceNode(ctx))
	if errors.Is(err, trace.ErrRequest) {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("trace on node %s: %w", m.name(), err))
	}
	resp.Node = m.name()
	return connect.NewResponse(resp), nil
}

// traceNode describes this node's namespaces, and the other nodes.
func (m *member) traceNode(ctx context.Context) trace.Node {
	v := m.data.View()
	n := ownnet.Places(v)
	n.VXLANPort, n.Peers = m.ident.Cluster.DataPathPort, map[netip.Addr]string{}
	if v == nil {
		return n
	}
	for _, p := range v.Peers {
		for _, a := range overlay.Routers(p.Number) {
			n.Peers[a] = p.Name
		}
	}
	if m.data.Sockets != nil {
		if have, err := m.data.Sockets.Look(ctx); err == nil && have.Fault == "" {
			n.InSocket = have.Balances
		}
	}
	if m.cfg.VIP.Name() == "ipvs" {
		if have, err := m.data.VIP.Look(ctx); err == nil {
			backends := map[string][]netip.Addr{}
			for _, x := range have.Networks {
				for _, s := range x.Servers {
					backends[x.Namespace+" "+s.VIP.String()] = s.Takes()
				}
			}
			n.Backends = func(netns string, vip netip.Addr) []netip.Addr { return backends[netns+" "+vip.String()] }
		}
	}
	return n
}
