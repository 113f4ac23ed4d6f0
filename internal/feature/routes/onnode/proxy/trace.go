package proxy

import (
	"context"
	"net/netip"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/feature/routes/wire"
	"github.com/shoalnet/shoal/internal/feature/trace"
)

// Aim turns a trace to a replica into one of the packet that the proxy sends to the replica's slot. If the proxy
// sends none, Aim returns the trace's result. So it does for a request that names a route.
func (p *Proxy) Aim(ctx context.Context, req *shoalv1.TraceRequest) *shoalv1.TraceResponse {
	if req.GetRoute() != "" {
		return p.traceTLS(ctx, req)
	}
	refused := &shoalv1.TraceResponse{End: trace.Refused, Reason: trace.Unused, Cause: &shoalv1.Cause{Code: cause.UnusedReplica}}
	now, port := p.planned.Load(), uint16(req.GetDstPort())
	if now == nil {
		return refused
	}
	for id, s := range now.config.services {
		for i, r := range s.Replicas {
			slot := r.Addrs[port]
			if r.Task != req.GetReplica() || r.Draining || !slot.IsValid() {
				continue
			}
			from, _ := netip.ParseAddr(req.GetSrc())
			if from = now.config.settings.Ruled(now.config.settings.Client(from)); !s.Allows(from, port) {
				to := now.want.services[id].Replicas[i].Addrs[port]
				refused.Cause.Code, refused.Reason, refused.Src = cause.Policy, trace.Policy, from.String()
				refused.Dst, refused.DstPort = to.Addr().String(), uint32(port)
				return refused
			}
			req.Src, req.Dst, req.DstPort = "", slot.Addr().String(), uint32(slot.Port())
			return nil
		}
	}
	return refused
}

// traceTLS tells whether a route and a replica agree about TLS.
func (p *Proxy) traceTLS(ctx context.Context, req *shoalv1.TraceRequest) *shoalv1.TraceResponse {
	for _, f := range p.examine(ctx, wire.Examine{Task: req.GetReplica(), Route: req.GetRoute()}) {
		if d, ok := aboutTLS(f); ok {
			return &shoalv1.TraceResponse{End: trace.Refused, Reason: d.why, Hint: d.hint, Cause: &shoalv1.Cause{Code: cause.ReplicaTLS}}
		}
	}
	return &shoalv1.TraceResponse{End: trace.Delivered, Task: req.GetReplica()}
}
