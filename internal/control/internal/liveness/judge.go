package liveness

import (
	"time"

	"github.com/shoalnet/shoal/internal/base/delay"
	"github.com/shoalnet/shoal/internal/model/distance"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Timers are those of control.Tuning.
type Timers struct {
	DownAfter, DownRegardless, Alive time.Duration

	late func(id string) time.Duration // returns the delays that were measured of a node; nil: none
}

// delayTimes is how many times its delay a node whose machine responds may be silent for longer.
const delayTimes = 10

// regardless returns the silence after which a node is down without a second witness.
func (t Timers) regardless(id string) time.Duration {
	if t.late == nil {
		return t.DownRegardless
	}
	return delay.Stretch(t.DownRegardless, t.late(id), delayTimes, holdMost)
}

// returns has the silent nodes that gossip has missed, and whether it has heard them again.
type returns map[string]bool

// review begins a node's silence anew, once, when its agent is back in gossip. On a slow machine an agent that starts
// needs many seconds more until its first report.
func (r returns) review(lastSeen map[string]time.Time, live map[string]spec.Liveness, now time.Time, t Timers) {
	for id, l := range live {
		at, heard := lastSeen[id]
		switch back, missed := r[id]; {
		case !heard || back || now.Sub(at) < t.DownAfter:
		case l != spec.PeerAlive:
			r[id] = false
		case missed:
			r[id], lastSeen[id] = true, now.Add(-t.DownAfter)
		}
	}
}

// excuse takes the time in which the leader was stalled out of each node's silence. Reports may have waited for it.
func excuse(lastSeen map[string]time.Time, stall time.Duration, now time.Time) {
	if stall < monitorInterval {
		return
	}
	for id, at := range lastSeen {
		if at.Before(now) {
			lastSeen[id] = at.Add(min(stall, now.Sub(at)))
		}
	}
}

// Usual are the timers for a LAN.
var Usual = Timers{DownAfter: 3 * time.Second, DownRegardless: 15 * time.Second, Alive: time.Second}

// among returns the timers for judging some nodes. With the mesh, a node isn't down while its way may be under repair.
func (t Timers) among(nodes []spec.Node) Timers {
	if distance.AnyMeshed(nodes) {
		t.DownAfter = max(t.DownAfter, distance.Down)
		t.DownRegardless = max(t.DownRegardless, t.DownAfter)
	}
	return t
}

// silentSince returns when each node was last heard of. The silence of a node without a report
// begins when it is first asked for: it may have joined a moment ago.
func silentSince(lastSeen map[string]time.Time, first time.Time) func(id string) time.Time {
	return func(id string) time.Time {
		if _, ok := lastSeen[id]; !ok {
			lastSeen[id] = first
		}
		return lastSeen[id]
	}
}

// judge decides which nodes' status is another now. It is pure.
func judge(nodes []spec.Node, self string, seen func(string) time.Time, live map[string]spec.Liveness, halting map[string]bool, now time.Time, t Timers) []state.NodeStatus {
	type verdict struct {
		n      *spec.Node
		silent time.Duration
		dead   bool
	}
	var vs []verdict
	dead := 0
	for i := range nodes {
		n := &nodes[i]
		v := verdict{n: n, silent: now.Sub(seen(n.ID))}
		v.dead = n.ID != self && (v.silent > t.DownAfter && live[n.ID] == spec.PeerDead || v.silent > t.regardless(n.ID))
		if v.dead {
			dead++
		}
		vs = append(vs, v)
	}
	// When most others look dead it is more likely that this node is cut off.
	doubt := len(nodes) > 3 && 2*dead > len(nodes)
	var out []state.NodeStatus
	for _, v := range vs {
		status, msg := v.n.Status, v.n.Message
		switch {
		case v.n.ID == self:
			status, msg = spec.NodeReady, ""
		case halting[v.n.ID]:
			status, msg = spec.NodeDown, "its machine goes down"
		case v.dead && !(doubt && v.silent <= t.regardless(v.n.ID)):
			// Only a report of its own makes it ready again.
			status, msg = spec.NodeDown, "not heard from since "+seen(v.n.ID).UTC().Format(time.RFC3339)
		}
		if status != v.n.Status {
			out = append(out, state.NodeStatus{ID: v.n.ID, Status: status, Message: msg})
		}
	}
	return out
}
