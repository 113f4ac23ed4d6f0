package ui

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/flows"
	"github.com/shoalnet/shoal/internal/feature/trace"
)

const (
	maxRows   = 500     // of a list in an answer
	maxFlows  = 500_000 // that are added up, of all nodes
	maxFailed = 50_000  // ways, of all nodes
)

type drop struct {
	Node    string `json:"node"`
	Network string `json:"network"`
	Reason  string `json:"reason"`
	Packets uint64 `json:"packets"`
}

// traffic is who connects to whom, and what rules dropped.
type traffic struct {
	Flows   []flows.Row `json:"flows"`
	Drops   []drop      `json:"drops"`
	Cut     bool        `json:"cut,omitempty"` // there are more
	Missing []string    `json:"missing,omitempty"`
}

// traffic answers with the rows that have the parameter find in a name, or with the flows of the
// service that the parameter service names.
func (s *Server) traffic(w http.ResponseWriter, r *http.Request, _ *session) error {
	all, err := s.flows.get(s.ctx, "", s.readTraffic)
	if err != nil {
		return err
	}
	service, find := r.URL.Query().Get("service"), strings.ToLower(r.URL.Query().Get("find"))
	found := func(names ...string) bool { return strings.Contains(strings.ToLower(strings.Join(names, " ")), find) }
	out := traffic{Flows: []flows.Row{}, Drops: []drop{}, Missing: all.Missing}
	for _, f := range all.Flows {
		if found(f.Names()...) && (service == "" || f.Source == service || f.Destination == service) {
			out.Flows = append(out.Flows, f)
		}
	}
	for _, d := range all.Drops {
		if service == "" && found(d.Node, d.Network, d.Reason) {
			out.Drops = append(out.Drops, d)
		}
	}
	out.Cut = all.Cut || max(len(out.Flows), len(out.Drops)) > maxRows
	out.Flows, out.Drops = out.Flows[:min(len(out.Flows), maxRows)], out.Drops[:min(len(out.Drops), maxRows)]
	return reply(w, out)
}

func (s *Server) readTraffic(ctx context.Context) (*traffic, time.Duration, error) {
	c := s.cfg.Client
	cl, err := trace.Read(ctx, s.cfg.Client)
	if err != nil {
		return nil, 0, err
	}
	t, told, failed := &traffic{}, map[string][]*shoalv1.Flow{}, map[string][]*shoalv1.SeenWay{}
	var answered []*shoalv1.NodeInfo
	t.Missing = askNodes(ctx, cl.Nodes, &shoalv1.FlowsRequest{}, c.Node.Flows, func(n *shoalv1.NodeInfo, resp *shoalv1.FlowsResponse) {
		told[n.Id] = slices.Clone(resp.Flows[:min(len(resp.Flows), maxFlows/len(cl.Nodes))])
		failed[n.Id] = slices.Clone(resp.GetFailed()[:min(len(resp.GetFailed()), maxFailed/len(cl.Nodes))])
		t.Cut = t.Cut || resp.Cut || len(told[n.Id]) < len(resp.Flows) || len(failed[n.Id]) < len(resp.GetFailed())
		answered = append(answered, n)
	})
	names := flows.Cluster{Tasks: cl.Tasks, Services: cl.Services, Networks: cl.Networks}
	t.Flows = flows.WithFailed(names, flows.Sum(names, told), failed)
	slices.SortStableFunc(t.Flows, func(a, b flows.Row) int {
		return cmp.Or(cmp.Compare(b.Refused+b.Failed, a.Refused+a.Failed), cmp.Compare(b.Connections, a.Connections))
	})
	missing := askNodes(ctx, answered, &shoalv1.StatsRequest{Drops: true}, c.Node.Stats, func(n *shoalv1.NodeInfo, resp *shoalv1.StatsResponse) {
		for _, d := range resp.Drops {
			if d.Packets > 0 {
				t.Drops = append(t.Drops, drop{n.Name, d.Network, d.Reason, d.Packets})
			}
		}
	})
	t.Missing = append(t.Missing, missing...)
	slices.SortFunc(t.Drops, func(a, b drop) int {
		return cmp.Or(cmp.Compare(b.Packets, a.Packets), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Reason, b.Reason))
	})
	return t, max(2*time.Duration(len(cl.Nodes))*perNode, time.Duration(len(cl.Tasks))*perObject), nil
}

// trace follows a packet, as 'shoal trace' does. It sends nothing, because each viewer may call it.
func (s *Server) trace(w http.ResponseWriter, r *http.Request, _ *session) error {
	ctx, cancel := context.WithTimeout(r.Context(), askTimeout)
	defer cancel()
	q := r.URL.Query()
	from, to := strings.TrimSpace(q.Get("from")), strings.TrimSpace(q.Get("to"))
	if from == "" || to == "" {
		return &badRequestError{"name a source and a destination: services, tasks, nodes or addresses"}
	}
	cl, err := trace.Read(ctx, s.cfg.Client)
	if err != nil {
		return err
	}
	res, err := trace.Run(ctx, cl, from, to)
	if errors.Is(err, trace.ErrSource) || errors.Is(err, trace.ErrDestination) {
		return &badRequestError{err.Error()}
	}
	if err != nil {
		return err
	}
	return reply(w, res)
}
