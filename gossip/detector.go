package gossip

import (
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/gossip/internal/life"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// This file chooses whom to ping in a cluster without a Scope. The detector pings a node closely while traffic
// goes there, or while the node is in doubt. Of the other nodes it pings two in each idle round: its successor by ID, and
// one in turn. A node that finds another silent tells all, and they ping it themselves.
//
// The pings are memberlist's, which every version answers. The detector writes them and takes their answers itself,
// because memberlist has one timeout for all nodes, and forgets late answers.

const (
	// idleRound is the time between two idle rounds. In the mesh a line may be paid by the byte.
	idleRound, idleRoundMesh = time.Second, 5 * time.Second
	// recallFor is how long a dead node of the mesh still gets pings, so that it is back as soon as its way is.
	recallFor = time.Minute
	// pingsKept bounds the pings of one node that an answer can still be matched with.
	pingsKept = 32
	// ownPings is a bit in the numbers of the detector's pings. memberlist counts its own from 0.
	ownPings = 1 << 31
	// fewPings is the least number of watched nodes to ping in a round.
	fewPings = 8
)

// ping is one that has no answer yet.
type ping struct {
	seq    uint32
	sent   time.Time
	missed bool
}

// detector has the state of the pings. Gossip.mu guards it.
type detector struct {
	g    *Gossip
	wake chan struct{} // size 1

	watched map[string]bool // nil: all nodes
	seq     uint32
	asked   map[uint32]string // node IDs by the numbers of open pings
	idleAt  time.Time         // of the last idle round
	turn    int
	excused bool // the last round was late

	pace pace // of a ring
}

func newDetector(g *Gossip) *detector {
	return &detector{g: g, wake: make(chan struct{}, 1), seq: rand.Uint32(), asked: map[uint32]string{}}
}

func (d *detector) run(ctx context.Context) {
	sleep.Loop(ctx, d.wake, func(late time.Duration) time.Duration { return d.round(time.Now(), late > stalled) })
}

// round counts the pings that are overdue, sends the next ones, and returns the time until the next round. If the
// round is late, the answers may be waiting for this process, so they get one more round.
func (d *detector) round(now time.Time, late bool) (wait time.Duration) {
	g := d.g
	var silent, accused []string
	g.mu.Lock()
	d.excused = late && !d.excused
	for id, m := range g.members {
		_, timeout := d.times(m, now)
		for i := range m.pings {
			p := &m.pings[i]
			if d.excused || g.scoped() || p.missed || now.Sub(p.sent) < timeout {
				continue
			}
			p.missed = true
			if !m.life.Reachable() {
				continue
			}
			orders := d.missed(id, m)
			if orders.Hint {
				silent = append(silent, id)
			}
			if orders.Accuse {
				accused = append(accused, id)
			}
		}
	}
	due, wait := d.choose(now)
	pings := d.write(due, now)
	var hints []outgoing
	for _, id := range silent {
		hints = append(hints, d.hints(id, func(_ string, m *member) bool { return m.life.Reachable() && m.life.Misses() == 0 })...)
	}
	g.mu.Unlock()
	for _, p := range pings {
		g.stats.pings.Add(1)
		if _, err := g.tr.Load().WriteTo(p.msg, p.to.addr.String()); err != nil {
			g.stats.sendErrors.Add(1)
		}
	}
	g.sendAll(hints)
	for _, id := range accused {
		g.wall.accuse(id)
	}
	return wait
}

// choose returns the nodes to ping now, and the time until the next round.
func (d *detector) choose(now time.Time) (due []string, wait time.Duration) {
	g, beat := d.g, d.g.tune.PingInterval
	idle := max(beat, idleRound)
	if spec.InMesh(g.addr.Addr()) {
		idle = max(idle, idleRoundMesh)
	}
	wait = sleep.UntilBeat(idle)
	var calm, watched []string
	for id, m := range g.members {
		meshed := g.Distances().meshed(m)
		interval, timeout := d.times(m, now)
		if g.scoped() || m.life.State() == life.Gone || !m.life.Reachable() && (!meshed || now.Sub(m.life.Since()) > recallFor) {
			continue
		}
		doubted := m.doubted || m.life.Misses() > 0 || !m.life.Listed() || meshed && !m.gauge.Measured()
		if !doubted && d.watched != nil && !d.watched[id] {
			calm = append(calm, id)
			if len(m.pings) > 0 {
				wait = min(wait, sleep.UntilBeat(beat))
			}
			continue
		}
		wait = min(wait, sleep.UntilBeat(beat))
		// Rounds also come between two beats. A node gets at most one ping in each.
		switch rested := now.Sub(m.pinged) >= interval-beat/2 && !sleep.BeatOf(now, beat).Equal(sleep.BeatOf(m.pinged, beat)); {
		case rested && doubted:
			due = append(due, id)
		case rested:
			watched = append(watched, id)
		}
		// One more miss makes a doubted node suspect, so that miss is counted on time.
		if m.life.Misses() > 0 && !m.life.Silent() && !d.excused {
			deadline := now.Add(timeout)
			if i := slices.IndexFunc(m.pings, func(p ping) bool { return !p.missed }); i >= 0 {
				deadline = m.pings[i].sent.Add(timeout)
			}
			wait = min(wait, max(deadline.Sub(now), beat/10))
		}
	}
	rand.Shuffle(len(watched), func(i, j int) { watched[i], watched[j] = watched[j], watched[i] })
	due = append(due, watched[:min(len(watched), max(0, g.tune.pings(len(g.members))-len(due)))]...)
	if len(calm) > 0 && !sleep.BeatOf(now, idle).Equal(d.idleAt) {
		d.idleAt = sleep.BeatOf(now, idle)
		due, wait = append(due, d.inTurn(calm)...), min(wait, sleep.UntilBeat(beat))
	}
	return due, wait
}

// inTurn returns this node's successor among some nodes, and the next of the others.
func (d *detector) inTurn(ids []string) []string {
	slices.Sort(ids)
	next, _ := slices.BinarySearchFunc(ids, d.g.cfg.NodeID, strings.Compare)
	out := []string{ids[next%len(ids)]}
	if d.turn++; len(ids) > 1 {
		out = append(out, ids[(next+1+d.turn%(len(ids)-1))%len(ids)])
	}
	return out
}

// pings is how many watched nodes of a cluster to ping in a round. Beyond DirectPeers the cluster's
// pings grow no more with its size: each node is still pinged dozens of times a second, by
// others each time, and who misses one asks again in each round.
func (t Tuning) pings(peers int) int {
	if peers <= t.DirectPeers {
		return peers
	}
	return max(min(fewPings, t.DirectPeers), t.DirectPeers*t.DirectPeers/peers)
}

// write returns a ping for each of some nodes.
func (d *detector) write(ids []string, now time.Time) (out []outgoing) {
	for _, id := range ids {
		m := d.g.members[id]
		d.forget(m, len(m.pings)+1-pingsKept)
		d.seq = (d.seq + 1) | ownPings
		m.pings, m.pinged, d.asked[d.seq] = append(m.pings, ping{seq: d.seq, sent: now}), now, id
		out = append(out, outgoing{peerAddr{id, m.addr}, pingMessage(d.seq, id, d.g.addr)})
	}
	if len(d.asked) > 2*pingsKept*(len(d.g.members)+1) {
		for seq, id := range d.asked {
			if m := d.g.members[id]; m == nil || !slices.ContainsFunc(m.pings, func(p ping) bool { return p.seq == seq }) {
				delete(d.asked, seq)
			}
		}
	}
	return out
}

// forget drops a member's oldest pings.
func (d *detector) forget(m *member, count int) {
	count = max(count, 0)
	for _, p := range m.pings[:count] {
		delete(d.asked, p.seq)
	}
	m.pings = slices.Delete(m.pings, 0, count)
}

// answer takes an acknowledgment, and reports whether it was for the detector. It counts for more than memberlist's
// verdict, which follows when the two have joined again. It takes Gossip.mu.
func (d *detector) answer(seq uint32) bool {
	if seq&ownPings == 0 {
		return false
	}
	g, now := d.g, time.Now()
	g.mu.Lock()
	id, at := d.asked[seq], -1
	m := g.members[id]
	if m != nil && m.life.State() != life.Gone && !g.scoped() {
		at = slices.IndexFunc(m.pings, func(p ping) bool { return p.seq == seq })
	}
	if at < 0 {
		g.mu.Unlock()
		return false
	}
	before, addr := m.life.Liveness(), m.addr
	d.measure(m, m.pings[at].sent, now, at)
	d.forget(m, at+1)
	m.doubted = false
	orders := d.tell(id, m, life.Answer)
	if p := g.peers[m.addr]; p != nil && !m.life.Listed() && before != spec.PeerAlive {
		p.due()
		poke(g.rejoin)
	}
	if len(d.asked) == 0 && d.watched != nil && len(d.watched) == 0 {
		poke(d.wake) // while the process is awake: it needs no further round to count misses
	}
	g.mu.Unlock()
	if orders.Refute {
		g.wall.tellAccused(id, addr)
	}
	if before != spec.PeerAlive { // it may have missed changes
		g.greet(id, addr)
	}
	return true
}
