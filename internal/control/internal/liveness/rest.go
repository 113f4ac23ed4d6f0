package liveness

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

const (
	// Times Timers.Alive: the rest of a node, the same in the mesh, and how long the state must have stood still.
	restTimes, restTimesMesh, calmTimes = 4, 10, 5
	// headStart, times Timers.Alive, counts as silence when a node gets in doubt. Gossip has missed it for about that long.
	headStart = 1
)

// rests says which nodes need to report only when they are asked. A node rests while the state stands still, gossip
// hears it, and its reports come on time. Monitor.mu guards it.
type rests struct {
	index   uint64
	changed time.Time
	of      map[string]*rest // by node
}

type rest struct {
	length  time.Duration
	granted bool // the node was told
	ended   chan struct{}
}

// Rest returns how long a node may rest from now, or 0. The node must be told, and again when ended is closed.
func (s *Monitor) Rest(id string) (_ time.Duration, ended <-chan struct{}) {
	s.mu.Lock()
	defer s.mu.Unlock()
	r := s.rests.of[id]
	if r == nil {
		return 0, nil
	}
	r.granted = true
	return r.length, r.ended
}

// granted returns the rest that a node was told of.
func (rs *rests) granted(id string) time.Duration {
	if r := rs.of[id]; r != nil && r.granted {
		return r.length
	}
	return 0
}

// review begins and ends rests, and reports whether no node is in doubt.
func (rs *rests) review(nodes []spec.Node, index uint64, due map[string]time.Time, live map[string]spec.Liveness, now time.Time, t Timers) (calm bool) {
	if index != rs.index {
		rs.index, rs.changed = index, now
		rs.endAll(due, now)
	}
	calm = true
	for i := range nodes {
		n := &nodes[i]
		at, heard := due[n.ID]
		switch {
		case n.Status == spec.NodeDown:
		case !heard || live[n.ID] != spec.PeerAlive || now.Sub(at) > 2*t.Alive:
			calm = false
			rs.end(n.ID, due, now.Add(-headStart*t.Alive))
		case rs.of[n.ID] == nil && now.Sub(rs.changed) > calmTimes*t.Alive:
			r := &rest{length: restTimes * t.Alive, ended: make(chan struct{})}
			if spec.InMesh(n.Addr) {
				r.length = restTimesMesh * t.Alive
			}
			if rs.of == nil {
				rs.of = map[string]*rest{}
			}
			rs.of[n.ID] = r
		}
	}
	return calm
}

// end ends a node's rest. Its silence counts from a time at the latest.
func (rs *rests) end(id string, due map[string]time.Time, from time.Time) {
	r := rs.of[id]
	if r == nil {
		return
	}
	if r.granted && due[id].After(from) {
		due[id] = from
	}
	close(r.ended)
	delete(rs.of, id)
}

func (rs *rests) endAll(due map[string]time.Time, from time.Time) {
	for id := range rs.of {
		rs.end(id, due, from)
	}
}
