package onleader

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// fewErrors is how many requests must have failed before an update does.
	fewErrors = 3
	// updatesEvery is how often the leader looks at the updates of services with routes.
	updatesEvery = 250 * time.Millisecond
)

// Updates fails an ordinary update whose replicas give the routes only server errors, while the old ones answer well.
type Updates struct {
	h *leader.Host

	mu sync.Mutex
	of map[string]*update // by the service's ID
}

var _ interface {
	leader.Runner
	leader.Hearer
} = (*Updates)(nil)

// update has the totals that the proxies have reported during one update.
type update struct {
	startedAt int64
	totals    map[[2]string]*totals // by node and task
}

type totals struct {
	isNew       bool
	first, last rate
}

// NewUpdates returns Updates.
func NewUpdates(h *leader.Host) *Updates { return &Updates{h: h} }

// Watched returns the IDs of the services whose counts the nodes are to report.
func (s *Updates) Watched() []string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Collect(maps.Keys(s.of))
}

// Hear takes the totals of a node's proxy.
func (s *Updates) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	if len(r.GetCanaryCounts()) == 0 {
		return
	}
	s.h.Read(func(st *state.State) {
		s.mu.Lock()
		defer s.mu.Unlock()
		for id, counts := range r.GetCanaryCounts() {
			t, _ := st.TaskByID(id)
			u, key := s.of[t.Service], [2]string{n.ID, id}
			if u == nil || counts.GetRequests() == 0 {
				continue
			}
			now := rate{min(counts.GetErrors(), mostPerReport), min(counts.GetRequests(), mostPerReport)}
			if u.totals[key] == nil {
				u.totals[key] = &totals{isNew: st.TaskRevision(id) == st.Revision(t.Service), first: now}
			}
			u.totals[key].last = now
		}
	})
}

// Lead judges the updates.
func (s *Updates) Lead(ctx context.Context) {
	defer s.step(nil)
	for seen := (<-chan struct{})(nil); sleep.Beat(ctx, updatesEvery); {
		if seen != nil && len(s.Watched()) == 0 { // nothing to look at before the state changes
			select {
			case <-seen:
			case <-ctx.Done():
			}
		}
		seen = s.h.Changed()
		var ops []state.ScheduleOp
		s.h.Read(func(st *state.State) {
			for id, why := range s.step(st.RoutedUpdates()) {
				ops = append(ops, st.FailUpdate(id, why))
			}
		})
		if len(ops) > 0 {
			_, _ = s.h.Propose(ctx, state.Command{Schedule: &state.Schedule{Ops: ops, Now: time.Now().UnixMilli()}}) // or the next step does
		}
	}
}

// step takes the starts of the updates that are under way, and returns why some have failed. Both are by the services' IDs.
func (s *Updates) step(started map[string]int64) map[string]string {
	s.mu.Lock()
	defer s.mu.Unlock()
	before, failed := s.of, map[string]string{}
	s.of = map[string]*update{}
	for id, at := range started {
		u := before[id]
		if u == nil || u.startedAt != at {
			u = &update{startedAt: at, totals: map[[2]string]*totals{}}
		}
		s.of[id] = u
		if why := u.failure(); why != "" {
			failed[id] = why
		}
	}
	return failed
}

// failure says why the update has failed, or returns "". The old replicas count by their answers during the update, and
// without such by all their answers.
func (u *update) failure() string {
	var fresh, lately, ever rate
	for _, t := range u.totals {
		if t.isNew {
			fresh = rate{fresh.errors + t.last.errors, fresh.total + t.last.total}
			continue
		}
		ever = rate{ever.errors + t.last.errors, ever.total + t.last.total}
		if t.last.total >= t.first.total && t.last.errors >= t.first.errors {
			lately = rate{lately.errors + t.last.errors - t.first.errors, lately.total + t.last.total - t.first.total}
		}
	}
	old := lately
	if old.total == 0 {
		old = ever
	}
	onlyErrors := fresh.total >= fewErrors && fresh.errors >= fresh.total
	if !onlyErrors || 2*old.errors >= old.total {
		return ""
	}
	return fmt.Sprintf("its new replicas have answered all %d requests of the routes with server errors, and the old ones %s", fresh.total, old)
}
