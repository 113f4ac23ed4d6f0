// Package requestlog counts a node's connections to services, by the minute, and keeps the last hour.
package requestlog

import (
	"context"
	"encoding/json"
	"log/slog"
	"net/netip"
	"os"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/requests"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// Config is what a Log needs of its node.
type Config struct {
	Reader     requests.Reader // nil: nothing is counted
	File       string          // keeps the history for the next agent
	Instance   string          // prefix of the names of namespaces
	Assignment func() *assignment.Assignment
	Log        *slog.Logger
}

// Log is a node's history of connections to services.
type Log struct {
	cfg Config

	mu      sync.Mutex // also held while counters are read, so that readings are recorded in order
	history requests.History
}

// New returns an empty Log.
func New(cfg Config) *Log { return &Log{cfg: cfg} }

// Load continues the previous agent's history.
func (l *Log) Load() {
	if l.cfg.Reader == nil {
		return
	}
	h := &l.history
	if b, err := os.ReadFile(l.cfg.File); err != nil || json.Unmarshal(b, h) != nil {
		*h = requests.History{}
	}
	if h.Expire(time.Now()); len(h.Readings) == 0 {
		// Adopted tasks may have been counting for months: that belongs to no minute of this hour.
		l.countRequests("", time.Now())
		h.Services = nil
	}
}

// Run reads the counters and saves the history at the end of every minute, and when ctx ends.
func (l *Log) Run(ctx context.Context) {
	if l.cfg.Reader == nil {
		return
	}
	for more := true; more; {
		more = sleep.For(ctx, time.Until(time.Now().Truncate(time.Minute).Add(time.Minute)))
		l.countRequests("", time.Now().Add(-5*time.Second)) // in the minute that has just ended
		l.saveRequests()
	}
}

// saveRequests forgets what is older than an hour, and stores the rest for the next agent.
func (l *Log) saveRequests() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.history.Expire(time.Now())
	b, err := json.Marshal(l.history)
	if err == nil {
		err = durable.Replace(l.cfg.File, b)
	}
	if err != nil {
		l.cfg.Log.Warn("can't save the counts of connections; a restart of the agent loses them", "error", err)
	}
}

// countRequests reads the counters of one service, or of all if service is empty.
func (l *Log) countRequests(service string, at time.Time) {
	a := l.cfg.Assignment()
	if a == nil {
		return
	}
	for _, t := range a.Tasks {
		if (service == "" || t.Service == service) && !t.Status.State.Ended() {
			l.CountTask(t, at)
		}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	refused := map[string]map[netip.Addr]uint64{} // by network; nil: it can't be read
	for _, s := range a.AllServices().All() {
		if service != "" && s.ID != service {
			continue
		}
		for _, v := range s.VIPs {
			counts, read := refused[v.Network]
			if !read {
				counts = l.readRefused(v.Network)
				refused[v.Network] = counts
			}
			if counts == nil {
				continue
			}
			for _, addr := range v.Addrs {
				l.history.Record(s.ID, v.Network+" "+addr.String(), requests.Counts{Refused: counts[addr]}, at)
			}
		}
	}
}

// readRefused returns nil if this node has no namespace for the network.
func (l *Log) readRefused(network string) map[netip.Addr]uint64 {
	n, ok := l.cfg.Assignment().Plane().Network(network)
	if !ok {
		return nil
	}
	counts, err := l.cfg.Reader.Refused(spec.OverlayNetns(l.cfg.Instance, n))
	if err != nil {
		return nil
	}
	return counts
}

// CountTask reads a replica's counters. A replica without an address has none of its own.
func (l *Log) CountTask(t spec.Task, at time.Time) {
	if l.cfg.Reader == nil || t.Service == "" || !slices.ContainsFunc(t.Attachments, func(a spec.Attachment) bool { return len(a.Addrs) > 0 }) {
		return
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	// The namespace is missing before the task starts and after it ends.
	if total, err := l.cfg.Reader.Task(spec.TaskNetns(l.cfg.Instance, t)); err == nil {
		l.history.Record(t.Service, t.ID, total, at)
	}
}

// Minutes returns the counts of a service for each minute of the last hour that has any.
func (l *Log) Minutes(service string) (out []*shoalv1.RequestsResponse_Minute) {
	now := time.Now()
	if l.cfg.Reader != nil {
		l.countRequests(service, now)
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for age, c := range l.history.Of(service, now) {
		if c != (requests.Counts{}) {
			out = append(out, &shoalv1.RequestsResponse_Minute{Age: uint32(age), Accepted: c.Accepted,
				Refused: c.Refused, Resets: c.Reset, Dropped: c.Dropped, ReceivedBytes: c.Received, SentBytes: c.Sent})
		}
	}
	return out
}
