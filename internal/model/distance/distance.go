// Package distance has the times that follow from the mesh, whose nodes may be far apart. It is pure. Pairs of nodes
// outside of the mesh use none of it.
package distance

import (
	"math"
	"net/netip"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// The mesh takes up to 5 s to repair a way, and loses all of the pair's packets meanwhile. These silences outlast
// that, with room for retransmissions.
const (
	// Repaired is the silence after which a way would work again.
	Repaired = 7 * time.Second
	// Dead is the silence after which gossip takes a node's endpoints away.
	Dead = 9 * time.Second
	// Down is the silence after which the leader may replace a node's tasks.
	Down = 10 * time.Second
)

// Meshed reports whether the mesh may be between two addresses.
func Meshed(a, b netip.Addr) bool { return spec.InMesh(a) || spec.InMesh(b) }

// AnyMeshed reports whether one of the nodes is in the mesh.
func AnyMeshed(nodes []spec.Node) bool {
	for i := range nodes {
		if spec.InMesh(nodes[i].Addr) {
			return true
		}
	}
	return false
}

const (
	nearBelow = 20 * time.Millisecond  // the round trip within a site or a region, also between busy machines
	unknown   = 300 * time.Millisecond // stands for a round trip that isn't measured yet
	longest   = 2 * time.Second        // a later answer was held up by something else than distance

	lossWindow = 256 // pings over which the loss is averaged
	// lossless is the loss that counts as none. A single lost ping stays below it.
	lossless = 1.5 / lossWindow
	// farLoss is the least loss that is assumed of a far pair: 1 % on both uplinks, in both directions. A measurement
	// alone would come too late for the first losses.
	farLoss = 0.04
	// falseAlarm is the accepted chance that a ping begins a run of losses that makes a healthy node suspect.
	falseAlarm = 1e-8
	mostMisses = 12
)

// Gauge estimates a pair's round trip and loss from its pings. The zero value has measured nothing.
type Gauge struct {
	trips [7]time.Duration // of the last answers
	count int
	loss  float64
	// retried is set if the last answer came after a ping was repeated.
	retried bool
}

// Answered notes an answer, and how many pings were lost since the answer before. A run that made the node
// suspect was an outage, and says nothing of the loss.
func (g *Gauge) Answered(trip time.Duration, lost int) {
	g.trips[g.count%len(g.trips)] = min(max(trip, 0), longest)
	g.count++
	for range min(lost, mostMisses) {
		g.loss += (1 - g.loss) / lossWindow
	}
	g.loss -= g.loss / lossWindow
}

// AnsweredAny is Answered for pings without numbers, where trip counts from the first of them. After a repeated ping
// that time may have a loss in it, so it counts only among the first answers, or if the one before was late, too.
func (g *Gauge) AnsweredAny(trip time.Duration, lost int) {
	if lost > 0 && !g.retried && g.count >= len(g.trips) {
		trip = g.RoundTrip()
	}
	g.retried = lost > 0
	g.Answered(trip, lost)
}

// Measured reports whether the answers tell how far the other node is. The first ones may have waited for their way.
func (g *Gauge) Measured() bool { return g.count >= len(g.trips) || !g.Far() }

// RoundTrip returns the median of the last round trips, so that a single late answer changes nothing.
func (g *Gauge) RoundTrip() time.Duration {
	if g.count == 0 {
		return unknown
	}
	trips, n := g.trips, min(g.count, len(g.trips))
	slices.Sort(trips[:n])
	return trips[(n-1)/2]
}

// Far reports whether the other node isn't known to be near.
func (g *Gauge) Far() bool { return g.RoundTrip() >= nearBelow }

// Timeout returns how long to wait for an answer, where a LAN needs the usual time.
func (g *Gauge) Timeout(usual time.Duration) time.Duration { return max(usual, 2*g.RoundTrip()) }

// Misses returns how many pings in a row must be lost until that is no chance, where a LAN needs the usual number.
func (g *Gauge) Misses(usual int) int {
	loss := g.loss
	if g.Far() {
		loss = max(loss, farLoss)
	}
	if loss < lossless {
		return usual
	}
	return max(usual, min(int(math.Ceil(math.Log(falseAlarm)/math.Log(min(loss, 0.5)))), mostMisses))
}
