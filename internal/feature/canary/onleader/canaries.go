package onleader

import (
	"context"
	"errors"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Canaries follows the canaries while its manager leads.
type Canaries struct {
	h      *leader.Host
	counts Tally
}

var _ interface {
	leader.Runner
	leader.Hearer
	prometheus.Collector
} = (*Canaries)(nil)

// New returns Canaries without counts.
func New(h *leader.Host) *Canaries { return &Canaries{h: h} }

// judgeEvery is how often the leader looks at the canaries.
const judgeEvery = time.Second

// Lead stores the progress of the canaries, and ends those that are to be decided automatically.
func (s *Canaries) Lead(ctx context.Context) {
	var watcher Watcher
	s.counts.Reset()
	for last := time.Now(); sleep.Beat(ctx, judgeEvery); {
		// Time in which this leader was stalled is no time in which it has watched.
		passed, counts := min(time.Since(last), 3*judgeEvery).Round(time.Millisecond), s.counts.Take()
		last, watcher.Waiting = time.Now(), s.counts.Waiting()
		var commands []state.JudgeCanary
		var active bool
		if s.h.Read(func(st *state.State) { commands, active = watcher.Step(st, passed, counts) }); !active {
			s.counts.Reset()
		}
		for _, c := range commands {
			c.Now = time.Now().UnixMilli()
			_, err := s.h.Propose(ctx, state.Command{JudgeCanary: &c})
			if err != nil && ctx.Err() == nil && !errors.Is(err, state.ErrConflict) {
				s.h.Log.Warn("can't store the progress of a canary; retrying", "service", c.Service, "error", err)
			}
		}
	}
}

// Hear takes a node's totals of the tasks whose services have a canary.
func (s *Canaries) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	node, reported := n.ID, r.GetCanaryCounts()
	if len(reported) == 0 {
		return
	}
	totals, waiting := map[string]spec.CanaryCounts{}, map[string]uint64{}
	s.h.Read(func(st *state.State) {
		for id, counts := range reported {
			t, ok := st.TaskByID(id)
			if ok && counts.GetWaiting() > 0 {
				waiting[id] = counts.GetWaiting()
			}
			switch {
			case ok && t.Node == node:
				totals[id] = api.ToCanaryCounts(counts)
			case ok: // only a task's own node sees its connections
				totals[id] = spec.CanaryCounts{Requests: counts.GetRequests(), Errors: counts.GetErrors()}
			}
		}
	})
	s.counts.Add(node, totals)
	s.counts.SetWaiting(node, waiting)
}
