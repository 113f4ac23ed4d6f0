// Package onnode reports to the leader how the replicas of services with a canary do: the requests that this
// node's proxy has sent to each of them, and the connections of those that run here.
package onnode

import (
	"maps"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/feature/requests"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// pause is the least time between two readings. It is below the interval of reports, so each regular report has one.
const pause = 500 * time.Millisecond

// Counter adds the counts to a node's reports. Only one goroutine at a time may use it.
type Counter struct {
	Instance   string // prefix of the names of namespaces
	Assignment func() *assignment.Assignment
	View       func() *spec.View
	// Kernel reads the connections of a task; nil: none are counted.
	Kernel requests.Reader
	// Proxy returns the totals of this node's proxy by the task's ID; nil: there is none.
	Proxy func() map[string]struct{ Requests, Errors uint64 }
	// Waiting returns how many of its requests have waited for a second, by the task's ID. It may be nil.
	Waiting func() map[string]uint64

	read     time.Time
	answers  answers
	updating []string
}

// Reported takes the services whose ordinary updates the leader watches.
func (c *Counter) Reported(resp *shoalv1.ReportResponse) { c.updating = resp.GetUpdating() }

// Report adds the totals of all replicas of the services with an active canary. It lists those without traffic, too,
// because the leader counts from the first total that it gets.
func (c *Counter) Report(req *shoalv1.ReportRequest) {
	a, v := c.Assignment(), c.View()
	if a == nil || v == nil || time.Since(c.read) < pause {
		return
	}
	active := map[string]bool{}
	for _, s := range v.AllServices().With(spec.Weighted) {
		if s.Canary.Active() {
			active[s.ID] = true
		}
	}
	local := map[string]*shoalv1.CanaryCounts{} // by namespace
	defer c.answers.add(c.Kernel, local)
	if len(active)+len(c.updating) == 0 {
		return
	}
	var proxied map[string]struct{ Requests, Errors uint64 }
	if c.Proxy != nil {
		proxied = c.Proxy()
	}
	var waiting map[string]uint64
	if c.Waiting != nil {
		waiting = c.Waiting()
	}
	c.read, req.CanaryCounts = time.Now(), map[string]*shoalv1.CanaryCounts{}
	endpoints := v.AllEndpoints()
	for _, id := range slices.AppendSeq(slices.Clone(c.updating), maps.Keys(active)) {
		for _, e := range endpoints.Of(id) {
			sent := proxied[e.Task]
			req.CanaryCounts[e.Task] = &shoalv1.CanaryCounts{Requests: sent.Requests, Errors: sent.Errors,
				Waiting: waiting[e.Task]}
		}
	}
	for _, t := range a.Tasks {
		out := req.CanaryCounts[t.ID]
		if out == nil || c.Kernel == nil || !active[t.Service] {
			continue
		}
		// The namespace is missing after the task's end. The leader takes zeros for no news.
		if n, err := c.Kernel.Task(spec.TaskNetns(c.Instance, t)); err == nil {
			out.Connections, out.Refused = n.Accepted, n.Reset+n.Dropped
			local[spec.TaskNetns(c.Instance, t)] = out
		}
	}
}
