package gossip

import (
	"context"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// With a Scope, the hosts of each network form a ring, and each pings the next. A node that finds
// its successor silent tells the others on that network, and these ping it themselves. So nobody
// acts on hearsay, and a node's pings don't grow with the cluster.

const (
	// ringPings bounds the pings of successors in a round. More successors take turns.
	ringPings = 4
	// measurePings bounds the pings in a round that measure new partners in the mesh.
	measurePings = 16
	// deadAfter is how many pings in a row a partner must miss to be dead: as long as
	// memberlist's suspicion lasts.
	deadAfter = 12
	// graceRounds is how long a new partner has to learn of this node from the managers.
	graceRounds = 4
	// sweepRounds is the time between pings of any other partner. These find what a lost hint
	// or a broken link between two nodes would hide.
	sweepRounds = 8
)

// watcher is the state of watchLoop.
type watcher struct {
	rounds int
	turn   int      // of the successors
	sweep  []string // partners that are still to be pinged in this sweep
}

func (g *Gossip) watchLoop(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	var w watcher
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
			g.pace.note(late)
		}
		if d := g.dir.Load(); g.scoped() && d.scope != nil && !g.left {
			g.choose(&w, d.scope)
			out = g.watchRound(d.scope, now, late > max(stalled, round/2))
		}
		g.pace.endRound()
		round = g.pace.round(g.tune.PingInterval)
		g.mu.Unlock()
		g.sendAll(out)
		t.Reset(round)
	}
}

// successors returns the hosts of a network that this node watches: the silent ones that follow
// it in the ring, and the first that answers. Under mu.
func (g *Gossip) successors(n Network, out []string) []string {
	at, hosts := slices.BinarySearch(n.Hosts, g.cfg.NodeID)
	// The more neighbours in the ring are silent, the further it looks: racks fail as a whole.
	for i, want := 1, 1; hosts && i < len(n.Hosts) && want > 0; i++ {
		id := n.Hosts[(at+i)%len(n.Hosts)]
		switch m := g.members[id]; {
		case m == nil || !m.reachable():
			continue
		case m.fails > 0:
			want++
		default:
			want--
		}
		out = append(out, id)
	}
	return out
}

// choose marks the partners whose turn it is to be pinged. Under mu.
func (g *Gossip) choose(w *watcher, scope *Scope) {
	var ids []string
	for _, n := range scope.Networks {
		ids = g.successors(n, ids)
	}
	slices.Sort(ids)
	ids = slices.DeleteFunc(slices.Compact(ids), func(id string) bool { return g.members[id].fails > 0 })
	for range min(ringPings, len(ids)) {
		w.turn = (w.turn + 1) % len(ids)
		g.doubt(ids[w.turn])
	}
	// Partners in the mesh count as far until they are measured, so their death would be noticed late.
	left := measurePings
	for id, p := range g.partners {
		if m := g.members[id]; left > 0 && m.up && !p.asked && g.Distances().meshed(m) && !m.gauge.Measured() {
			p.doubted = true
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
		g.doubt(w.sweep[0])
		w.sweep = w.sweep[1:]
	}
}

// doubt has a partner pinged in the next round. Under mu.
func (g *Gossip) doubt(id string) {
	if p := g.partners[id]; p != nil {
		p.doubted = true
	}
}

// watchRound counts the pings of the last round that got no answer, and returns those of this
// round. If the round is late, the answers may be waiting for this process. Under mu.
func (g *Gossip) watchRound(scope *Scope, now time.Time, late bool) (out []outgoing) {
	// All dead partners together are called a few times a second.
	dead := len(g.partners) + 1 - g.numNodes()
	rest := max(g.tune.RejoinMax, time.Duration(dead)*g.tune.RejoinInterval/3)
	round := g.pace.round(g.tune.PingInterval)
	for id, p := range g.partners {
		m, waiting := g.members[id], p.asked
		if waiting && m.up && (late || now.Sub(p.askedAt) < g.Distances().limits(m, now).timeout) {
			continue
		}
		if waiting && m.up && (p.heard != nil || now.Sub(p.since) > graceRounds*round) {
			out = append(out, g.missed(scope, id, m)...)
		}
		switch {
		case !m.reachable():
			if p.asked = !now.Before(p.recall.at) && !m.left; p.asked {
				p.recall.next(now, g.tune.RejoinInterval, rest)
			}
		case p.applied < p.seq && !p.due && !now.Before(p.retry.at):
			p.asked = true
			p.retry.next(now, round, g.tune.RejoinMax)
		default:
			p.asked = p.asked || p.doubted || p.heard == nil && now.Sub(p.since) > round
		}
		if !waiting || !m.up {
			p.askedAt = now
		}
		if p.doubted = false; p.asked {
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

// missed counts a ping without an answer, and returns hints for other nodes. Under mu.
func (g *Gossip) missed(scope *Scope, id string, m *member) []outgoing {
	g.stats.pingsLost.Add(1)
	defer g.noteLiveness(id, m, m.liveness())
	m.fails++
	l := g.Distances().limits(m, time.Now())
	m.suspect = m.suspect || m.fails >= l.suspect
	if m.fails >= l.dead-g.tune.LookMisses-1 { // in time to know whether only its agent is away
		g.look(id, m)
	}
	if m.fails >= l.dead || m.fails > l.suspect && scope.Down[id] {
		m.up, m.since = false, time.Now()
		if g.orphan(id, m); !m.orphaned {
			g.log.Warn("node is dead", "node", id)
		}
	}
	// Hints get lost, too. In the mesh that is common, and the next one is seconds away.
	again := g.Distances().meshed(m) && m.fails > l.suspect && m.fails <= l.suspect+2
	if m.fails != l.suspect && !again && m.fails != l.accuse && m.fails != l.dead-1 {
		return nil
	}
	return g.hints(scope, id)
}

// hints tell of a silent node on the networks where this node watches it. Under mu.
func (g *Gossip) hints(scope *Scope, silent string) (out []outgoing) {
	var networks []string
	for _, n := range scope.Networks {
		if slices.Contains(g.successors(n, nil), silent) {
			networks = append(networks, n.ID)
		}
	}
	msg := (&message{header: g.header(msgSilent), node: silent}).encode()
	for id, p := range g.partners {
		if m := g.members[id]; id != silent && m.up && p.sharesAny(networks) {
			out = append(out, outgoing{peerAddr{id, m.addr}, msg})
		}
	}
	return out
}

// onSilent takes a hint. With a Scope it counts as one missed ping, so the node is suspect if it misses one of
// this node's own.
func (g *Gossip) onSilent(msg *message) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.scoped() {
		g.detector.doubt(msg.node)
	} else if p, m := g.partners[msg.node], g.members[msg.node]; p != nil && m != nil && m.up && !p.asked {
		p.doubted, m.fails = true, max(m.fails, 1)
	}
}

// answered notes the answer to a ping. A dead partner comes back only with its current share: its
// tasks may have ended meanwhile. Under mu.
func (g *Gossip) answered(id string, p *partner, m *member, s status) {
	if r := g.recs[id]; !m.reachable() && (s.seq == 0 || r == nil || r.epoch != s.epoch || r.seq < s.seq) {
		return
	}
	defer g.noteLiveness(id, m, m.liveness())
	if !m.up {
		m.since = time.Now()
	} else if p.asked {
		delay := time.Since(p.askedAt)
		if g.Distances().meshed(m) {
			m.note(delay, m.fails)
			delay = max(0, delay-m.gauge.RoundTrip()) // distance is no overload
		}
		g.pace.note(delay)
	}
	p.asked, p.recall = false, backoff{}
	m.fails, m.suspect, m.answers, m.up, m.orphaned, m.away = 0, false, true, true, false, false
}

// noteLiveness makes it known if a member's liveness has changed. Under mu.
func (g *Gossip) noteLiveness(id string, m *member, before spec.Liveness) {
	if after := m.liveness(); after != before {
		g.count()
		g.bump()
		g.log.Info("node state changed", "node", id, "state", after.String(), "was", before.String())
	}
}
