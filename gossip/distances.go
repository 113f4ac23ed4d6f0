package gossip

import (
	"time"

	"github.com/hashicorp/memberlist"

	"github.com/shoalnet/shoal/internal/model/distance"
	"github.com/shoalnet/shoal/spec"
)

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
		if m.life.Reachable() && d.meshed(m) && m.gauge.Far() {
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

// tuneMemberlist slows memberlist down on a node of the mesh. Its probes then fit any distance, and its suspicion
// outlasts the repair of a way. The detector finds silent nodes sooner.
func (d Distances) tuneMemberlist(c *memberlist.Config) {
	if spec.InMesh(d.g.addr.Addr()) {
		c.ProbeInterval, c.ProbeTimeout, c.SuspicionMaxTimeoutMult = 4*c.ProbeInterval, 4*c.ProbeTimeout, 1
		c.PushPullInterval *= 4
	}
}
