package ui

import (
	"context"
	"net/http"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

// usageSpan is between the two readings that give the use of processors.
const usageSpan = 500 * time.Millisecond

// load is what a task or node uses. A figure that it doesn't report is absent.
type load struct {
	CPU    *float64 `json:"cpu,omitempty"` // percent: of one processor for tasks, of all for nodes
	Memory *uint64  `json:"memory,omitempty"`
	Limit  uint64   `json:"limit,omitempty"` // of memory
}

type usage struct {
	Nodes   map[string]load `json:"nodes"` // by ID, like tasks
	Tasks   map[string]load `json:"tasks"`
	Missing []string        `json:"missing,omitempty"`
}

// usage answers with the load of the tasks of the parameter service or node, or else with that of all nodes.
func (s *Server) usage(w http.ResponseWriter, r *http.Request, _ *session) error {
	service, node := r.URL.Query().Get("service"), r.URL.Query().Get("node")
	u, err := s.usages.get(s.ctx, service+" "+node, func(ctx context.Context) (*usage, time.Duration, error) {
		return s.readUsage(ctx, service, node)
	})
	if err != nil {
		return err
	}
	return reply(w, u)
}

func (s *Server) readUsage(ctx context.Context, service, node string) (*usage, time.Duration, error) {
	c := s.cfg.Client
	nodes, _, err := c.Nodes(ctx)
	if err != nil {
		return nil, 0, err
	}
	hosts, replicas := map[string]bool{node: true}, map[string]bool{}
	if service != "" {
		tasks, err := c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: service})
		if err != nil {
			return nil, 0, err
		}
		for _, t := range tasks {
			hosts[t.GetNode()], replicas[t.GetId()] = true, true
		}
	}
	if service+node != "" {
		nodes = slices.DeleteFunc(nodes, func(n *shoalv1.NodeInfo) bool { return !hosts[n.GetId()] })
	}
	u := &usage{Nodes: map[string]load{}, Tasks: map[string]load{}}
	last, at := map[string]*shoalv1.StatsResponse{}, map[string]time.Time{}
	var answered []*shoalv1.NodeInfo
	took := func(n *shoalv1.NodeInfo, now *shoalv1.StatsResponse) {
		now.Tasks = slices.DeleteFunc(now.Tasks, func(t *shoalv1.StatsResponse_Task) bool {
			return node == "" && !replicas[t.GetId()]
		})
		u.add(n.GetId(), last[n.GetId()], now, time.Since(at[n.GetId()]))
		last[n.GetId()], at[n.GetId()], answered = now, time.Now(), append(answered, n)
	}
	u.Missing = askNodes(ctx, nodes, &shoalv1.StatsRequest{}, c.Node.Stats, took)
	if sleep.For(ctx, usageSpan) {
		again := askNodes(ctx, slices.Clone(answered), &shoalv1.StatsRequest{}, c.Node.Stats, took)
		u.Missing = append(u.Missing, again...)
	}
	return u, 2 * time.Duration(len(nodes)) * perNode, nil
}

// add adds a node's reading. was is the one before it, or nil.
func (u *usage) add(node string, was, now *shoalv1.StatsResponse, between time.Duration) {
	if m, old := now.GetMachine(), was.GetMachine(); m != nil {
		used := m.GetMemory() - min(m.GetMemory(), m.GetMemoryAvailable())
		l := load{Memory: &used, Limit: m.GetMemory()}
		if old != nil && m.GetCpuNs() > old.GetCpuNs() {
			idle := float64(int64(m.GetIdleNs()-old.GetIdleNs())) / float64(m.GetCpuNs()-old.GetCpuNs())
			busy := 100 * min(1, max(0, 1-idle))
			l.CPU = &busy
		}
		u.Nodes[node] = l
	}
	before := map[string]*uint64{}
	for _, t := range was.GetTasks() {
		before[t.GetId()] = t.CpuNs
	}
	for _, t := range now.GetTasks() {
		l := load{Memory: t.Memory, Limit: t.GetMemoryLimit()}
		if old := before[t.GetId()]; old != nil && t.GetCpuNs() >= *old && between > 0 {
			busy := 100 * float64(t.GetCpuNs()-*old) / float64(between)
			l.CPU = &busy
		}
		u.Tasks[t.GetId()] = l
	}
}
