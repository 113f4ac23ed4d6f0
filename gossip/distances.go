package gossip

import (
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalnet/shoal/internal/feature/mesh/distance"
	"github.com/shoalnet/shoal/spec"
)

// limits are the numbers of missed pings in a row from which a member is suspect, accused and dead, the time between
// two pings, and the time that a ping has. held is the number from which memberlist's verdict counts.
type limits struct {
	interval, timeout           time.Duration
	suspect, accuse, held, dead int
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

// Watch names the nodes that traffic goes to. They are pinged four times a second, and the others rarely. Before the
// first call all nodes are watched. A large cluster watches its rings instead.
func (d Distances) Watch(nodes []string) {
	watched := make(map[string]bool, len(nodes))
	for _, id := range nodes {
		watched[id] = true
	}
	d.g.mu.Lock()
	d.g.detector.watched = watched
	d.g.mu.Unlock()
	poke(d.g.detector.wake)
}

// limits returns those of a member. Its times grow while its answers come late. Under mu.
func (d Distances) limits(m *member, now time.Time) limits {
	t, slow := d.g.tune, min(m.stalls.At(now), stallMost)
	l := limits{max(t.PingInterval, slow), max(t.ProbeTimeout, 2*slow), t.SuspectAfter, t.AccuseAfter, t.SuspectAfter, deadAfter}
	if d.meshed(m) {
		l.timeout = max(m.gauge.Timeout(t.ProbeTimeout), m.gauge.RoundTrip()+2*slow)
		l.suspect, l.dead = m.gauge.Misses(t.SuspectAfter), int(distance.Dead/pingInterval)
		l.accuse, l.held = max(2*t.AccuseAfter, l.suspect), l.dead // its way may be under repair
	} else if slow > t.PingInterval {
		l.held = l.dead // memberlist's times don't grow
	}
	return l
}

// tuneMemberlist slows memberlist down on a node of the mesh. Its probes then fit any distance, and its suspicion
// outlasts the repair of a way. The detector finds silent nodes sooner.
func (d Distances) tuneMemberlist(c *memberlist.Config) {
	if spec.InMesh(d.g.addr.Addr()) {
		c.ProbeInterval, c.ProbeTimeout, c.SuspicionMaxTimeoutMult = 4*c.ProbeInterval, 4*c.ProbeTimeout, 1
		c.PushPullInterval *= 4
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

// note measures a member by an answer, before which so many pings were lost. Under mu.
func (d Distances) note(m *member, sent, now time.Time, lost int) {
	late := now.Sub(sent)
	if d.meshed(m) {
		m.note(late, lost)
		late -= m.gauge.RoundTrip()
	}
	m.stalls.Note(late, now)
}

// note gives an answer to a member's gauge. Under mu.
func (m *member) note(trip time.Duration, lost int) {
	if m.suspect || !m.reachable() {
		lost = 0
	}
	m.gauge.Answered(trip, lost)
}
