package agent

import (
	"context"
	"encoding/json"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/apierr"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/durable"
	"github.com/shoalnet/shoal/internal/sleep"
	"github.com/shoalnet/shoal/requests"
	"github.com/shoalnet/shoal/spec"
)

// requestLog is this node's history of connections to services.
type requestLog struct {
	mu      sync.Mutex // also held while counters are read, so that readings are recorded in order
	history requests.History
}

// startRequests continues the previous agent's history, and reads the counters at the end of
// every minute.
func (m *member) startRequests() {
	if m.cfg.Requests == nil {
		return
	}
	h := &m.requests.history
	if b, err := os.ReadFile(m.cfg.RequestsFile); err != nil || json.Unmarshal(b, h) != nil {
		*h = requests.History{}
	}
	if h.Expire(time.Now()); len(h.Readings) == 0 {
		// Adopted tasks may have been counting for months: that belongs to no minute of this hour.
		m.countRequests("", time.Now())
		h.Services = nil
	}
	m.wg.Go(func() {
		for more := true; more; {
			more = sleep.For(m.ctx, time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
			m.countRequests("", time.Now().Add(-5*time.Second)) // in the minute that has just ended
			m.saveRequests()
		}
	})
}

// saveRequests forgets what is older than an hour, and stores the rest for the next agent.
func (m *member) saveRequests() {
	m.requests.mu.Lock()
	defer m.requests.mu.Unlock()
	m.requests.history.Expire(time.Now())
	b, err := json.Marshal(m.requests.history)
	if err == nil {
		err = durable.Replace(m.cfg.RequestsFile, b)
	}
	if err != nil {
		m.log.Warn("can't save the counts of connections; a restart of the agent loses them", "error", err)
	}
}

// countRequests reads the counters of one service, or of all if service is empty.
func (m *member) countRequests(service string, at time.Time) {
	a := m.assignment()
	if a == nil {
		return
	}
	for _, t := range a.Tasks {
		if (service == "" || t.Service == service) && !t.Status.State.Ended() {
			m.countTask(t, at)
		}
	}
	m.requests.mu.Lock()
	defer m.requests.mu.Unlock()
	refused := map[string]map[netip.Addr]uint64{} // by network; nil: it can't be read
	for _, s := range a.Services {
		if service != "" && s.ID != service {
			continue
		}
		for _, v := range s.VIPs {
			counts, read := refused[v.Network]
			if !read {
				counts = m.readRefused(v.Network)
				refused[v.Network] = counts
			}
			if counts == nil {
				continue
			}
			for _, addr := range v.Addrs {
				m.requests.history.Record(s.ID, v.Network+" "+addr.String(), requests.Counts{Refused: counts[addr]}, at)
			}
		}
	}
}

// readRefused returns nil if this node has no namespace for the network.
func (m *member) readRefused(network string) map[netip.Addr]uint64 {
	n, ok := m.Network(network)
	if !ok {
		return nil
	}
	counts, err := m.cfg.Requests.Refused(spec.OverlayNetns(m.cfg.Instance, n))
	if err != nil {
		return nil
	}
	return counts
}

// countTask reads a replica's counters. A replica without an address has none of its own.
func (m *member) countTask(t spec.Task, at time.Time) {
	if m.cfg.Requests == nil || t.Service == "" || !slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool { return len(a.Addrs) > 0 }) {
		return
	}
	m.requests.mu.Lock()
	defer m.requests.mu.Unlock()
	// The namespace is missing before the task starts and after it ends.
	if total, err := m.cfg.Requests.Task(spec.TaskNetns(m.cfg.Instance, t)); err == nil {
		m.requests.history.Record(t.Service, t.ID, total, at)
	}
}

// Requests returns this node's counts of connections to a service in the last hour.
func (a *nodeAPI) Requests(ctx context.Context, req *connect.Request[shoalv1.RequestsRequest]) (*connect.Response[shoalv1.RequestsResponse], error) {
	m, err := a.need(ctx)
	if err != nil {
		return nil, err
	}
	if req.Msg.Service == "" {
		return nil, apierr.Invalid("the request names no service: set its ID")
	}
	now, out := time.Now(), &shoalv1.RequestsResponse{}
	if m.cfg.Requests != nil {
		m.countRequests(req.Msg.Service, now)
	}
	m.requests.mu.Lock()
	defer m.requests.mu.Unlock()
	for age, c := range m.requests.history.Of(req.Msg.Service, now) {
		if c != (requests.Counts{}) {
			out.Minutes = append(out.Minutes, &shoalv1.RequestsResponse_Minute{Age: uint32(age), Accepted: c.Accepted, Refused: c.Refused,
				Resets: c.Reset, Dropped: c.Dropped, ReceivedBytes: c.Received, SentBytes: c.Sent})
		}
	}
	return connect.NewResponse(out), nil
}
