package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"slices"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/spec"
)

// Kernel tells what the kernel holds of virtual IPs, read now.
func (a *Server) Kernel(ctx context.Context, req *shoalv1.KernelRequest) (*shoalv1.KernelResponse, error) {
	have, err := a.cfg.Kernel.Data.VIP.Look(ctx)
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("virtual IPs of node %s can't be read: %w", a.nodeName(), err))
	}
	owners := map[string]string{} // network and VIP → service
	if assigned := a.cfg.Assignment(); assigned != nil {
		for _, s := range assigned.AllServices().All() {
			for _, v := range s.VIPs {
				for _, ip := range v.Addrs {
					owners[v.Network+" "+ip.String()] = s.ID
				}
			}
		}
	}
	resp := &shoalv1.KernelResponse{Node: a.nodeName(), DataPath: a.cfg.Kernel.DataPath}
	for _, n := range have.Networks {
		for _, s := range n.Servers {
			owner := owners[n.ID+" "+s.VIP.String()]
			if req.Service != "" && owner != req.Service {
				continue
			}
			out := &shoalv1.KernelResponse_Server{Service: owner, Network: n.ID, Vip: s.VIP.String(), Open: s.Open}
			for _, b := range s.Backends {
				out.Backends = append(out.Backends, &shoalv1.KernelResponse_Backend{Addr: b.Addr.String(), Weight: int32(b.Weight), Connections: -1})
			}
			resp.Servers = append(resp.Servers, out)
		}
	}
	return resp, nil
}

// Examine returns doctor's warnings and problems of this node, for the page of a manager.
func (a *Server) Examine(ctx context.Context, _ *shoalv1.DoctorRequest) (*shoalv1.DoctorResponse, error) {
	checks := slices.DeleteFunc(a.cfg.Doctor(ctx).Checks, func(c *shoalv1.DoctorResponse_Check) bool { return c.Status == "ok" })
	return &shoalv1.DoctorResponse{Checks: checks}, nil
}

// Trace finds out what this node's kernel would do with a packet.
func (a *Server) Trace(ctx context.Context, req *shoalv1.TraceRequest) (*shoalv1.TraceResponse, error) {
	if a.cfg.Tracer == nil {
		return nil, connect.NewError(connect.CodeUnimplemented, fmt.Errorf("node %s can't trace packets", a.nodeName()))
	}
	if err := a.adopted(ctx); err != nil {
		return nil, err
	}
	if req.GetResolve() != "" {
		return a.resolve(ctx, req), nil
	}
	if req.GetReplica() != "" {
		if resp := a.cfg.AimProxy(ctx, req); resp != nil {
			resp.Node = a.nodeName()
			return resp, nil
		}
	}
	if resp := a.cfg.Kernel.TraceGroup(req); resp != nil {
		resp.Node = a.nodeName()
		return resp, nil
	}
	resp, err := a.cfg.Tracer.Walk(ctx, req, a.cfg.Kernel.TraceNode(ctx, a.cfg.Self().Cluster.DataPathPort))
	if errors.Is(err, trace.ErrRequest) {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	if err != nil {
		return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("trace on node %s: %w", a.nodeName(), err))
	}
	resp.Node = a.nodeName()
	return resp, nil
}

// Probe checks the path to another node now: the regular probes notice a change only after seconds.
func (a *Server) Probe(ctx context.Context, req *shoalv1.ProbeRequest) (*shoalv1.ProbeResponse, error) {
	resp := &shoalv1.ProbeResponse{Finding: a.cfg.Probe(ctx, req.Node, req.Encrypted)}
	return resp, ctx.Err()
}

// Evidence tells what this node has seen of real connections.
func (a *Server) Evidence(ctx context.Context, req *shoalv1.EvidenceRequest) (*shoalv1.EvidenceResponse, error) {
	return a.cfg.Witness.Evidence(ctx, req)
}

// Attempt sends the packets of a trace.
func (a *Server) Attempt(ctx context.Context, req *shoalv1.AttemptRequest) (*shoalv1.AttemptResponse, error) {
	return a.cfg.Witness.Attempt(ctx, req)
}

// maxFlows bounds an answer: some 100 bytes each.
const maxFlows = 50_000

// Flows tells which connections this node's kernel tracks on its networks.
func (a *Server) Flows(ctx context.Context, _ *shoalv1.FlowsRequest) (*shoalv1.FlowsResponse, error) {
	out := &shoalv1.FlowsResponse{Failed: a.cfg.Witness.Failed(ctx)}
	v := a.cfg.Kernel.Data.View()
	if a.cfg.Flows == nil || v == nil {
		return out, nil
	}
	for _, n := range v.Networks {
		if err := ctx.Err(); err != nil {
			return nil, err
		}
		fl, err := a.cfg.Flows.Flows(spec.OverlayNetns(a.cfg.Kernel.Instance, n))
		if errors.Is(err, fs.ErrNotExist) {
			continue // the node has no task on it
		}
		if err != nil {
			return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("network %s on node %s: %w", n.Name, a.nodeName(), err))
		}
		for _, f := range fl {
			f.Network = n.ID
		}
		out.Flows = append(out.Flows, fl...)
		if len(out.Flows) > maxFlows {
			out.Flows, out.Cut = out.Flows[:maxFlows], true
			break
		}
	}
	return out, nil
}
