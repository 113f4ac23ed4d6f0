package ui

import (
	"context"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/prose"
)

// routeList is routes with the requests that the proxies of all nodes have counted.
type routeList struct {
	Routes  []*routeRow `json:"routes"`
	Cut     bool        `json:"cut,omitempty"` // more routes match
	Missing []string    `json:"missing,omitempty"`
}

type routeRow struct {
	URL         string            `json:"url"`
	Service     string            `json:"service"` // ID
	Port        uint32            `json:"port"`
	Certificate *certificateRow   `json:"certificate,omitempty"`
	Requests    map[uint32]uint64 `json:"requests"` // by status code
	// Median and P99 are bounds of the time until a response begins, in microseconds. A negative one is a lower bound.
	Median int64 `json:"median,omitempty"`
	P99    int64 `json:"p99,omitempty"`

	latency map[int64]uint64 // requests by such a bound
}

type certificateRow struct {
	State    string `json:"state"`
	IssuedBy string `json:"issuedBy,omitempty"`
	Until    int64  `json:"until,omitempty"`
	Message  string `json:"message,omitempty"`
}

// routes answers with the routes of the parameter service, an ID, or with those that have the parameter find in their
// URL.
func (s *Server) routes(w http.ResponseWriter, r *http.Request, _ *session) error {
	service, find := r.URL.Query().Get("service"), strings.ToLower(r.URL.Query().Get("find"))
	all, err := s.routeLists.get(s.ctx, service, func(ctx context.Context) (*routeList, time.Duration, error) {
		return s.readRoutes(ctx, service)
	})
	if err != nil {
		return err
	}
	out := routeList{Routes: []*routeRow{}, Missing: all.Missing}
	for _, row := range all.Routes {
		if strings.Contains(strings.ToLower(row.URL), find) {
			out.Routes = append(out.Routes, row)
		}
	}
	out.Cut, out.Routes = len(out.Routes) > maxRows, out.Routes[:min(len(out.Routes), maxRows)]
	return reply(w, out)
}

// readRoutes lists the routes of a service, or all routes, and says how long to keep the list.
func (s *Server) readRoutes(ctx context.Context, service string) (*routeList, time.Duration, error) {
	c, out := s.cfg.Client, &routeList{}
	listed, err := c.Control.ListRoutes(ctx, &shoalv1.ListRoutesRequest{Service: service})
	if err != nil || len(listed.GetRoutes()) == 0 {
		return out, 0, err
	}
	byURL := map[string]*routeRow{}
	for _, info := range listed.GetRoutes() {
		row := toRoute(info)
		out.Routes, byURL[strings.TrimPrefix(row.URL, "https://")] = append(out.Routes, row), row
	}
	nodes, _, err := c.Nodes(ctx)
	if err != nil {
		return nil, 0, err
	}
	nodes = slices.DeleteFunc(nodes, func(n *shoalv1.NodeInfo) bool {
		return !slices.Contains(listed.GetNodes(), n.GetName())
	})
	out.Missing = askNodes(ctx, nodes, &shoalv1.RouteStatsRequest{Service: service}, c.Node.RouteStats,
		func(_ *shoalv1.NodeInfo, stats *shoalv1.RouteStatsResponse) {
			for _, counts := range stats.GetRoutes() {
				if row := byURL[counts.GetRoute()]; row != nil && row.Service == counts.GetService() {
					row.add(counts, stats.GetLatencyBoundsUs())
				}
			}
		})
	for _, row := range out.Routes {
		row.Median, row.P99 = row.quantile(50), row.quantile(99)
	}
	return out, time.Duration(len(nodes))*perNode + time.Duration(len(out.Routes))*perObject, nil
}

func toRoute(info *shoalv1.RouteInfo) *routeRow {
	row := &routeRow{
		URL: api.ToRoute(info.GetRoute()).URL(), Service: info.GetServiceId(), Port: info.GetRoute().GetPort(),
		Requests: map[uint32]uint64{}, latency: map[int64]uint64{},
	}
	if c := info.GetCertificate(); c != nil {
		row.Certificate = &certificateRow{c.GetState(), prose.Short(c.GetIssuedBy()), c.GetNotAfterMs(), prose.Short(c.GetMessage())}
	}
	return row
}

// add adds one node's counts.
func (r *routeRow) add(counts *shoalv1.RouteStatsResponse_Route, bounds []uint64) {
	for code, n := range counts.GetRequests() {
		r.Requests[code] += n
	}
	if len(bounds) == 0 {
		return
	}
	for i, n := range counts.GetLatency() {
		bound := int64(bounds[min(i, len(bounds)-1)])
		if i >= len(bounds) {
			bound = -bound
		}
		r.latency[bound] += n
	}
}

// quantile returns the bound that a percentage of the requests kept, or 0 if there were none.
func (r *routeRow) quantile(percent uint64) int64 {
	var total, seen uint64
	var bounds []uint64 // as unsigned numbers, lower bounds come last
	for bound, n := range r.latency {
		total, bounds = total+n, append(bounds, uint64(bound))
	}
	slices.Sort(bounds)
	for _, bound := range bounds {
		if seen += r.latency[int64(bound)]; seen > 0 && 100*seen >= percent*total {
			return int64(bound)
		}
	}
	return 0
}
