// Package liveness decides which nodes are down.
//
// A node is down when it has sent no report for 3 s and the leader's own gossip
// holds it dead, or when it has sent none for 15 s. One witness is not enough
// for the short time, as rescheduling is dear; and when more than half of the
// nodes look dead at once, the leader rather suspects itself and waits the long
// time. That time also grows while a node's reports come late, or the leader is
// late itself.
//
// While the cluster is calm, nodes rest: they report only when they are asked
// or have news (rest.go). A node's silence begins when its report is due.
package liveness

import (
	"context"
	"maps"
	"net/netip"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/delay"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/model/pace"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Config is what a Monitor needs besides its host. control.ManagerConfig explains the fields.
type Config struct {
	Self       string // ID
	Timers     Timers
	LargeAbove int
	Liveness   func() map[string]spec.Liveness
	Present    func(context.Context, netip.AddrPort) bool
}

// Monitor keeps the status of the nodes.
type Monitor struct {
	h    *leader.Host
	cfg  Config
	wake chan struct{} // size 1

	mu       sync.Mutex
	lastSeen map[string]time.Time    // or when a resting node's next report is due
	delays   map[string]*delay.Gauge // of each node's reports
	pace     time.Duration           // between the reports of a node that doesn't rest
	rests    rests
	returns  returns
	halting  map[string]bool // by node: its machine goes down
}

var _ interface {
	leader.Beginner
	leader.Hearer
	leader.Runner
} = (*Monitor)(nil)

// New returns a Monitor that has heard of no node.
func New(h *leader.Host, cfg Config) *Monitor {
	return &Monitor{h: h, cfg: cfg, wake: make(chan struct{}, 1), lastSeen: map[string]time.Time{}, delays: map[string]*delay.Gauge{}, returns: returns{}}
}

// Begin forgets the signs of life.
func (s *Monitor) Begin(uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lastSeen, s.delays, s.halting = map[string]time.Time{}, map[string]*delay.Gauge{}, nil
	s.rests.endAll(s.lastSeen, time.Now())
	clear(s.returns)
}

// Hear takes a report as a sign of life.
func (s *Monitor) Hear(n spec.Node, r *shoalv1.ReportRequest) {
	s.Seen(n.ID)
	s.halts(n.ID, r.GetHalting())
}

// monitorInterval is how often silence is looked at, and calmInterval while no node is in doubt.
const monitorInterval, calmInterval = 200 * time.Millisecond, 500 * time.Millisecond

// Seen notes a sign of life of a node.
func (s *Monitor) Seen(id string) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	if late := now.Sub(s.lastSeen[id]) - s.pace; late > delay.Noise && late < holdMost && s.pace > 0 {
		if s.delays[id] == nil {
			s.delays[id] = &delay.Gauge{}
		}
		s.delays[id].Note(late, now)
	}
	s.lastSeen[id] = now.Add(s.rests.granted(id))
	delete(s.returns, id)
}

// halts notes whether a node says that its machine goes down.
func (s *Monitor) halts(id string, does bool) {
	s.mu.Lock()
	was := s.halting[id]
	if does {
		if s.halting == nil {
			s.halting = map[string]bool{}
		}
		s.halting[id] = true
	} else {
		delete(s.halting, id)
	}
	s.mu.Unlock()
	if does && !was {
		leader.Wake(s.wake)
	}
}

// Lead keeps the nodes' status as what was heard of them says.
func (s *Monitor) Lead(ctx context.Context) {
	since := s.h.Reports.Began()
	t := time.NewTimer(monitorInterval)
	defer t.Stop()
	var machines machines
	defer machines.wg.Wait()
	restraint := restraint{began: since}
	var nodes []spec.Node
	var declared time.Time
	var own delay.Peak
	for due := time.Now().Add(monitorInterval); ; {
		select {
		case <-ctx.Done():
			return
		case <-s.wake:
		case <-t.C:
		}
		var large bool
		var index uint64
		s.h.Read(func(st *state.State) {
			nodes, large, index = st.AppendNodes(nodes[:0]), st.Large(s.cfg.LargeAbove), st.Index()
		})
		s.mu.Lock()
		seen := silentSince(s.lastSeen, since)
		since = time.Now()
		own.Note(since.Sub(due), since)
		excuse(s.lastSeen, since.Sub(due), since)
		live, tuning := s.cfg.Liveness(), s.cfg.Timers.among(nodes)
		s.returns.review(s.lastSeen, live, since, tuning)
		wait := monitorInterval
		if s.pace = tuning.Alive; !large && s.rests.review(nodes, index, s.lastSeen, live, since, tuning) {
			wait = sleep.UntilBeat(calmInterval)
		}
		if large {
			s.rests.endAll(s.lastSeen, since)
			s.pace *= pace.Reports(len(nodes))
			tuning.DownAfter += (pace.Reports(len(nodes)) - pace.Reports(0)) * tuning.Alive
			silent := func(id string) bool { return since.Sub(seen(id)) > tuning.DownAfter }
			live = machines.liveness(ctx, nodes, s.cfg.Present, silent)
			held := restraint.holds(since)
			tuning.DownRegardless = restraint.limit(nodes, func(id string) bool { return silent(id) && live[id] != spec.PeerDead }, since, tuning.DownRegardless)
			if !held && restraint.holds(since) && since.Sub(restraint.began) > s.cfg.Timers.DownRegardless { // all are late for a new leader
				s.h.Log.Warn("many nodes are late with their reports; keeping the tasks of those whose machines respond", "for_at_most", holdMost)
			}
		}
		tuning.late = func(id string) time.Duration { return max(own.At(since), s.delayOf(id, since)) }
		changes := judge(nodes, s.cfg.Self, seen, live, s.halting, time.Now(), tuning)
		s.mu.Unlock()
		due = time.Now().Add(wait)
		t.Reset(wait)
		if len(changes) == 0 || large && time.Since(declared) < declareEvery {
			continue
		}
		declared = time.Now()
		for _, c := range changes {
			s.h.Log.Info("node status", "id", c.ID, "status", c.Status, "message", c.Message)
		}
		if _, err := s.h.Propose(ctx, state.Command{SetNodeStatus: &state.SetNodeStatus{Nodes: changes}}); err != nil && ctx.Err() == nil {
			s.h.Log.Warn("can't store a node's status; retrying", "error", err)
		}
	}
}

// delayOf returns how late a node's reports come. s.mu is held.
func (s *Monitor) delayOf(id string, now time.Time) time.Duration {
	if g := s.delays[id]; g != nil {
		return g.At(now)
	}
	return 0
}

// Overdue reports whether a node has missed a report.
func (s *Monitor) Overdue(id string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen, known := s.lastSeen[id]
	return known && time.Since(seen) > s.pace+s.cfg.Timers.Alive
}

// Alive returns a function that reports whether a node has reported lately, and answers gossip.
func (s *Monitor) Alive() func(id string) bool {
	live, limit := s.cfg.Liveness(), s.cfg.Timers.DownAfter
	s.h.Read(func(st *state.State) { limit += (pace.Reports(st.NodeCount()) - pace.Reports(0)) * s.cfg.Timers.Alive })
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := maps.Clone(s.lastSeen)
	return func(id string) bool {
		// A node whose gossip is blocked still reports. One that has died does neither.
		silent := time.Since(seen[id])
		return silent < limit && (live[id] == spec.PeerAlive || silent < limit*2/5)
	}
}
