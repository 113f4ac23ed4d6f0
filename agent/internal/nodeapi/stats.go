package nodeapi

import (
	"cmp"
	"context"
	"fmt"
	goruntime "runtime"
	"slices"
	"strings"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/usage"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime/cgroup"
)

// Stats counts what the node's tasks have sent and received, or what its rules dropped.
func (a *Server) Stats(ctx context.Context, req *shoalv1.StatsRequest) (*shoalv1.StatsResponse, error) {
	resp := &shoalv1.StatsResponse{Node: a.nodeName()}
	if req.Drops {
		by, err := a.cfg.Kernel.Drops(ctx)
		if err != nil {
			return nil, connect.NewError(connect.CodeInternal, fmt.Errorf("node %s: %w", a.nodeName(), err))
		}
		for k, d := range by {
			resp.Drops = append(resp.Drops, &shoalv1.StatsResponse_Drop{Network: k.Network, Reason: k.Reason, Packets: d.Packets, Bytes: d.Bytes})
		}
		slices.SortFunc(resp.Drops, func(a, b *shoalv1.StatsResponse_Drop) int {
			return cmp.Or(strings.Compare(a.Network, b.Network), strings.Compare(a.Reason, b.Reason))
		})
		return resp, nil
	}
	resp.Machine = usage.Machine()
	for id, st := range a.cfg.Tasks.Statuses() {
		t, _, ok := a.cfg.Tasks.Find(id)
		if !ok || st.PID == 0 || len(req.Tasks) > 0 && !slices.Contains(req.Tasks, id) {
			continue
		}
		s, err := usage.ReadStats(st.PID)
		if err != nil {
			continue // it has just ended
		}
		s.Id, s.Name = id, t.Name
		if u, err := a.cfg.Runtime.Usage(ctx, id); err == nil {
			cpu := uint64(u.CPU)
			s.CpuNs, s.Memory, s.MemoryLimit, s.Pids, s.PidsLimit, s.ReadBytes, s.WriteBytes = &cpu, &u.Memory, u.MemoryLimit, &u.Pids, u.PidsLimit, u.ReadBytes, u.WriteBytes
			s.CpuPeriods, s.ThrottledPeriods, s.ThrottledNs = u.Periods, u.ThrottledPeriods, uint64(u.Throttled)
			s.UserNs, s.KernelNs = uint64(u.User), uint64(u.Kernel)
			if len(req.Tasks) == 1 { // it would swell a list
				s.MemoryStat = cgroup.Keyed(u.MemoryStat)
			}
		}
		s.NodeMemory, s.NodeCpus = usage.NodeMemory(), uint32(goruntime.NumCPU())
		s.NodeCpuNs = usage.NodeCPU()
		resp.Tasks = append(resp.Tasks, s)
	}
	slices.SortFunc(resp.Tasks, func(a, b *shoalv1.StatsResponse_Task) int { return strings.Compare(a.Name, b.Name) })
	return resp, nil
}

// Requests returns this node's counts of connections to a service in the last hour.
func (a *Server) Requests(ctx context.Context, req *shoalv1.RequestsRequest) (*shoalv1.RequestsResponse, error) {
	if req.Service == "" {
		return nil, apierr.Invalid("the request names no service: set its ID")
	}
	return &shoalv1.RequestsResponse{Minutes: a.cfg.Requests(req.Service)}, nil
}

// RouteStats returns the counts of the requests that this node's proxy has answered.
func (a *Server) RouteStats(_ context.Context, req *shoalv1.RouteStatsRequest) (
	*shoalv1.RouteStatsResponse, error) {
	return a.cfg.RouteStats(req.Service), nil
}
