package gossip

import (
	"slices"
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalnet/shoal/internal/feature/mesh/distance"
	"github.com/shoalnet/shoal/spec"
)

// Where the mesh is between two nodes, the detector sends echoes instead of memberlist's pings, which have one
// timeout for all nodes. Several echoes can be under way, and each is judged by the pair's own round trip and loss.

// recallFor is how long a dead node of the mesh still gets echoes, so that it is back as soon as its way is.
const recallFor = time.Minute

// echo is one that has no answer yet.
type echo struct {
	id     uint64
	sent   time.Time
	missed bool
}

// echoesKept bounds the echoes of one node that an answer can still be matched with.
const echoesKept = 32

// limits are the numbers of missed pings in a row from which a member is suspect, accused and dead, and the time
// that a ping has.
type limits struct {
	timeout               time.Duration
	suspect, accuse, dead int
}

// Distances tells how far the other nodes of the mesh are. Nodes outside of it count as near.
type Distances struct{ g *Gossip }

// Distances returns what this node has measured of the others.
func (g *Gossip) Distances() Distances { return Distances{g} }

// Far reports whether the mesh is between this node and another, and that one isn't known to be near.
func (d Distances) Far(node string) bool {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	if m := d.g.members[node]; m != nil {
		return d.meshed(m) && m.gauge.Far()
	}
	return spec.InMesh(d.g.addr.Addr())
}

// Farthest returns the longest round trip to a far node that lives, or 0 if there is none.
func (d Distances) Farthest() (trip time.Duration) {
	d.g.mu.Lock()
	defer d.g.mu.Unlock()
	for _, m := range d.g.members {
		if m.reachable() && d.meshed(m) && m.gauge.Far() {
			trip = max(trip, m.gauge.RoundTrip())
		}
	}
	return trip
}

func (d Distances) meshed(m *member) bool { return distance.Meshed(d.g.addr.Addr(), m.addr.Addr()) }

// limits returns those of a member. Under mu.
func (d Distances) limits(m *member) limits {
	t := d.g.tune
	if !d.meshed(m) {
		return limits{t.ProbeTimeout, t.SuspectAfter, t.AccuseAfter, deadAfter}
	}
	suspect := m.gauge.Misses(t.SuspectAfter)
	return limits{m.gauge.Timeout(t.ProbeTimeout), suspect, max(2*t.AccuseAfter, suspect), int(distance.Dead / pingInterval)}
}

// tuneMemberlist slows memberlist down on a node of the mesh. Its probes then fit any distance, and its suspicion
// outlasts the repair of a way. The echoes find silent nodes sooner.
func (d Distances) tuneMemberlist(c *memberlist.Config) {
	if spec.InMesh(d.g.addr.Addr()) {
		c.ProbeInterval, c.ProbeTimeout, c.SuspicionMaxTimeoutMult = 4*c.ProbeInterval, 4*c.ProbeTimeout, 1
	}
}

// orphanAge returns how long a member is held after its death if its machine responds. In the mesh it dies later,
// and the sum stays the same, because the managers and the leases of floating addresses count on it. Under mu.
func (d Distances) orphanAge(m *member) time.Duration {
	if d.meshed(m) {
		return d.g.tune.OrphanAge / 2
	}
	return d.g.tune.OrphanAge
}

// lookTime returns how long a member's machine may take to answer. Under mu.
func (d Distances) lookTime(m *member) time.Duration {
	if d.meshed(m) {
		return m.gauge.Timeout(d.g.tune.LookInterval)
	}
	return d.g.tune.LookInterval
}

// note gives an answer to a member's gauge. Under mu.
func (m *member) note(trip time.Duration, lost int) {
	if m.suspect || !m.reachable() {
		lost = 0
	}
	m.gauge.Answered(trip, lost)
}

// echoRound counts the echoes that are overdue, and sends the next ones. If the round is late, the answers may be
// waiting for this process.
func (d Distances) echoRound(now time.Time, late bool) {
	g := d.g
	var out []outgoing
	var accused []string
	g.mu.Lock()
	for id, m := range g.members {
		if g.scoped() || !d.meshed(m) || !m.shown() || !m.reachable() && now.Sub(m.since) > recallFor {
			continue
		}
		l := d.limits(m)
		for i := range m.echoes {
			if e := &m.echoes[i]; !late && !e.missed && now.Sub(e.sent) >= l.timeout {
				if e.missed = true; m.reachable() && d.missed(id, m, l) {
					accused = append(accused, id)
				}
			}
		}
		e := echo{id: g.newID(), sent: now}
		m.echoes = append(slices.Delete(m.echoes, 0, max(0, len(m.echoes)+1-echoesKept)), e)
		g.stats.pings.Add(1)
		out = append(out, outgoing{peerAddr{id, m.addr}, (&message{header: g.header(msgEcho), id: e.id}).encode()})
	}
	g.mu.Unlock()
	g.sendAll(out)
	for _, id := range accused {
		g.wall.accuse(id)
	}
}

// missed counts an echo without an answer, and reports whether to accuse the member. Under mu.
func (d Distances) missed(id string, m *member, l limits) (accuse bool) {
	d.g.stats.pingsLost.Add(1)
	defer d.g.noteLiveness(id, m, m.liveness())
	if m.fails++; m.fails < l.suspect {
		return false
	}
	m.suspect, m.answers = true, false
	d.g.look(id, m)
	if m.holding && m.fails >= l.dead {
		m.holding, m.since = false, time.Now()
		if d.g.orphan(id, m); !m.orphaned {
			d.g.log.Warn("node is dead", "node", id)
		}
	}
	return m.fails == l.accuse && m.up
}

// onEchoReply takes an answer. It counts for more than memberlist's verdict, which follows when the two have
// joined again.
func (d Distances) onEchoReply(msg *message) {
	g := d.g
	g.mu.Lock()
	m, at := g.members[msg.from], -1
	if m != nil && m.shown() && m.addr == msg.addr && !g.scoped() {
		at = slices.IndexFunc(m.echoes, func(e echo) bool { return e.id == msg.id })
	}
	if at < 0 {
		g.mu.Unlock()
		return
	}
	before := m.liveness()
	m.note(time.Since(m.echoes[at].sent), at)
	m.echoes = slices.Delete(m.echoes, 0, at+1)
	m.fails, m.suspect, m.answers = 0, false, true
	m.holding, m.orphaned, m.away = !m.up, false, false
	if p := g.peers[m.addr]; p != nil && !m.up && before != spec.PeerAlive {
		p.due()
		poke(g.rejoin)
	}
	g.noteLiveness(msg.from, m, before)
	g.mu.Unlock()
	if before != spec.PeerAlive { // it may have missed changes
		g.greet(msg.from, msg.addr)
	}
}
