package gossip

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/gossip/internal/life"
)

// With a Scope, the hosts of each network form a ring, and each pings the next. A node that finds
// its successor silent tells the others on that network, and these ping it themselves. So nobody
// acts on hearsay, and a node's pings don't grow with the cluster.

const (
	// ringPings bounds the pings of successors in a round. More successors take turns.
	ringPings = 4
	// measurePings bounds the pings in a round that measure new partners in the mesh.
	measurePings = 16
	// graceRounds is how long a new partner has to learn of this node from the managers.
	graceRounds = 4
	// sweepRounds is the time between pings of any other partner. These find what a lost hint
	// or a broken link between two nodes would hide.
	sweepRounds = 8
)

// watcher chooses whom to ping in a cluster with a Scope.
type watcher struct {
	g      *Gossip
	rounds int
	turn   int      // of the successors
	sweep  []string // partners that are still to be pinged in this sweep
}

func (w *watcher) run(ctx context.Context) {
	g := w.g
	t := time.NewTimer(0)
	defer t.Stop()
	round := g.tune.PingInterval
	for last := time.Now(); ; last = time.Now() {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		now := time.Now()
		var out []outgoing
		g.mu.Lock()
		late := now.Sub(last) - round
		if late > stalled {
			g.detector.pace.note(late)
		}
		if d := g.dir.Load(); g.scoped() && d.scope != nil && !g.left {
			w.takeTurns(d.scope)
			out = w.round(d.scope, now, late > max(stalled, round/2))
		}
		g.detector.pace.endRound()
		round = g.detector.ringRound()
		g.mu.Unlock()
		g.sendAll(out)
		t.Reset(round)
	}
}

// successors returns the hosts of a network that this node watches: the silent ones that follow
// it in the ring, and the first that answers. Under mu.
func (w *watcher) successors(n Network, out []string) []string {
	g := w.g
	at, hosts := slices.BinarySearch(n.Hosts, g.cfg.NodeID)
	// The more neighbours in the ring are silent, the further it looks: racks fail as a whole.
	for i, want := 1, 1; hosts && i < len(n.Hosts) && want > 0; i++ {
		id := n.Hosts[(at+i)%len(n.Hosts)]
		switch m := g.members[id]; {
		case m == nil || !m.life.Reachable():
			continue
		case m.life.Misses() > 0:
			want++
		default:
			want--
		}
		out = append(out, id)
	}
	return out
}

// takeTurns marks the partners whose turn it is to be pinged. Under mu.
func (w *watcher) takeTurns(scope *Scope) {
	g := w.g
	var ids []string
	for _, n := range scope.Networks {
		ids = w.successors(n, ids)
	}
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return g.members[id].life.Misses() > 0 })
	for range min(ringPings, len(ids)) {
		w.turn = (w.turn + 1) % len(ids)
		g.detector.doubt(ids[w.turn])
	}
	// Partners in the mesh count as far until they are measured, so their death would be noticed late.
	left := measurePings
	for id, p := range g.partners {
		if m := g.members[id]; left > 0 && m.life.Listed() && !p.asked && g.Distances().meshed(m) && !m.gauge.Measured() {
			g.detector.doubt(id)
			left--
		}
	}
	if w.rounds++; w.rounds%sweepRounds != 0 {
		return
	}
	if len(w.sweep) == 0 {
		for id := range g.partners {
			w.sweep = append(w.sweep, id)
		}
	}
	if len(w.sweep) > 0 {
		g.detector.doubt(w.sweep[0])
		w.sweep = w.sweep[1:]
	}
}

// round counts the pings of the last round that got no answer, and returns those of this
// round. If the round is late, the answers may be waiting for this process. Under mu.
func (w *watcher) round(scope *Scope, now time.Time, late bool) (out []outgoing) {
	g := w.g
	// All dead partners together are called a few times a second.
	dead := len(g.partners) + 1 - g.numNodes()
	rest := max(g.tune.RejoinMax, time.Duration(dead)*g.tune.RejoinInterval/3)
	round := g.detector.ringRound()
	for id, p := range g.partners {
		m, waiting := g.members[id], p.asked
		if _, timeout := g.detector.times(m, now); waiting && m.life.Listed() && (late || now.Sub(p.askedAt) < timeout) {
			continue
		}
		if waiting && m.life.Listed() && (p.heard != nil || now.Sub(p.since) > graceRounds*round) {
			if orders := g.detector.missed(id, m); orders.Hint {
				out = append(out, g.detector.hints(id, w.audience(scope, id))...)
			}
		}
		switch {
		case !m.life.Reachable():
			p.asked = !now.Before(p.recall.at) && !m.life.Left()
			if p.asked {
				p.recall.next(now, g.tune.RejoinInterval, rest)
			}
		case p.applied < p.seq && !p.due && !now.Before(p.retry.at):
			p.asked = true
			p.retry.next(now, round, g.tune.RejoinMax)
		default:
			p.asked = p.asked || m.doubted || p.heard == nil && now.Sub(p.since) > round
		}
		if !waiting || !m.life.Listed() {
			p.askedAt = now
		}
		m.doubted = false
		if p.asked {
			out = append(out, g.pingOf(id, p))
		}
	}
	return out
}

// pingOf returns a ping for a partner. Under mu.
func (g *Gossip) pingOf(id string, p *partner) outgoing {
	g.stats.pings.Add(1)
	s := g.statusFor(id, p)
	s.ask = true
	return g.statusTo(id, s)
}

// audience returns who hears of a silent node: the partners on the networks where this node watches it. Under mu.
func (w *watcher) audience(scope *Scope, silent string) func(id string, m *member) bool {
	var networks []string
	for _, n := range scope.Networks {
		if slices.Contains(w.successors(n, nil), silent) {
			networks = append(networks, n.ID)
		}
	}
	return func(id string, m *member) bool {
		p := w.g.partners[id]
		return p != nil && m.life.Listed() && p.sharesAny(networks)
	}
}

// answered notes the answer to a ping. A dead partner comes back only with its current share: its
// tasks may have ended meanwhile. Under mu.
func (g *Gossip) answered(id string, p *partner, m *member, s status) {
	if r := g.recs[id]; !m.life.Reachable() && (s.seq == 0 || r == nil || r.epoch != s.epoch || r.seq < s.seq) {
		return
	}
	if m.life.Listed() && p.asked {
		g.detector.measure(m, p.askedAt, time.Now(), m.life.Misses())
	}
	p.asked, p.recall = false, backoff{}
	g.detector.tell(id, m, life.Answer)
}
