package api

import (
	"cmp"
	"net/http"
	"time"

	"github.com/moby/moby/api/types/container"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// statsEvery is how often a container's use of its node is told.
const statsEvery = time.Second

// containerStats tells what a container takes of its node, once or every second.
func (s *Server) containerStats(w http.ResponseWriter, r *http.Request) error {
	t, err := s.container(r.Context(), r.PathValue("ref"))
	if err != nil {
		return err
	}
	stream := r.FormValue("stream") == "" || flag(r, "stream")
	w.Header().Set("Content-Type", "application/json")
	if !t.Runs() && !stream {
		_, err := w.Write(compact(container.StatsResponse{ID: t.Id, Name: "/" + t.Name}))
		return err
	}
	var before container.StatsResponse
	for ctx := r.Context(); ; {
		resp, err := s.c.Node.Stats(rpc.OnNode(ctx, t.Node), &shoalv1.StatsRequest{Tasks: []string{t.Id}})
		if err != nil {
			return err
		}
		now := container.StatsResponse{ID: t.Id, Name: "/" + t.Name}
		if len(resp.Tasks) > 0 {
			now = usage(resp.Tasks[0])
		}
		now.PreRead, now.PreCPUStats = before.Read, before.CPUStats
		before = now
		if stream || !now.PreRead.IsZero() || flag(r, "one-shot") {
			if _, err := w.Write(compact(now)); err != nil {
				return err
			}
			if err := http.NewResponseController(w).Flush(); err != nil {
				return err
			}
			if !stream {
				return nil
			}
		}
		if !sleep.For(ctx, statsEvery) {
			return nil
		}
	}
}

// usage has what a node counts of a task in Docker's fields. Clients show the processor time
// that a container took as its part of what all processors gave in the same time.
func usage(t *shoalv1.StatsResponse_Task) container.StatsResponse {
	out := container.StatsResponse{ID: t.Id, Name: "/" + t.Name, OSType: "linux", Read: time.Now(),
		PidsStats: container.PidsStats{Current: t.GetPids(), Limit: t.PidsLimit},
		Networks:  map[string]container.NetworkStats{"eth0": {RxBytes: t.RxBytes, RxPackets: t.RxPackets, TxBytes: t.TxBytes, TxPackets: t.TxPackets, RxDropped: t.Dropped}},
		BlkioStats: container.BlkioStats{IoServiceBytesRecursive: []container.BlkioStatEntry{
			{Op: "read", Value: t.ReadBytes}, {Op: "write", Value: t.WriteBytes}}}}
	// Docker's usage has the pages that the kernel can take back at once. Its clients subtract them.
	cache := cmp.Or(t.MemoryStat["total_inactive_file"], t.MemoryStat["inactive_file"])
	out.MemoryStats = container.MemoryStats{Usage: t.GetMemory() + cache, Limit: t.MemoryLimit, Stats: t.MemoryStat}
	if t.MemoryLimit == 0 {
		out.MemoryStats.Limit = t.NodeMemory
	}
	out.CPUStats = container.CPUStats{OnlineCPUs: max(t.NodeCpus, 1), SystemUsage: t.GetNodeCpuNs()}
	out.CPUStats.ThrottlingData = container.ThrottlingData{
		Periods: t.GetCpuPeriods(), ThrottledPeriods: t.GetThrottledPeriods(), ThrottledTime: t.GetThrottledNs(),
	}
	out.CPUStats.CPUUsage = container.CPUUsage{TotalUsage: t.GetCpuNs(), UsageInUsermode: t.UserNs, UsageInKernelmode: t.KernelNs}
	return out
}
