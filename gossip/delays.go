package gossip

import (
	"slices"
	"time"

	"github.com/shoalnet/shoal/gossip/internal/life"
	"github.com/shoalnet/shoal/internal/model/distance"
)

// This file measures how late answers come, and derives all times and limits of the pings from that.

// measure takes an answer to a ping, before which so many pings were lost. A ring's pings have no numbers, so a late
// answer of one partner looks like a lost one. Only the median of several partners counts there. Under mu.
func (d *detector) measure(m *member, sent, now time.Time, lost int) {
	late := now.Sub(sent)
	if d.g.Distances().meshed(m) {
		if m.life.Silent() || !m.life.Reachable() { // an outage says nothing of the loss
			lost = 0
		}
		if d.g.scoped() {
			m.gauge.AnsweredAny(late, lost)
		} else {
			m.gauge.Answered(late, lost)
		}
		late = max(0, late-m.gauge.RoundTrip()) // distance is no overload
	}
	if d.g.scoped() {
		d.pace.note(late)
	} else {
		m.stalls.Note(late, now)
	}
}

// slowness returns how late a member's answers come.
func (m *member) slowness(now time.Time) time.Duration { return min(m.stalls.At(now), stallMost) }

// times returns the time between two pings of a member, and the time that a ping has. Under mu.
func (d *detector) times(m *member, now time.Time) (interval, timeout time.Duration) {
	t, slow := d.g.tune, m.slowness(now)
	timeout = max(t.ProbeTimeout, 2*slow)
	if d.g.Distances().meshed(m) {
		timeout = max(m.gauge.Timeout(t.ProbeTimeout), m.gauge.RoundTrip()+2*slow)
	}
	return max(t.PingInterval, slow), timeout
}

// ringRound returns the time between two rounds of a ring. Under mu.
func (d *detector) ringRound() time.Duration { return d.pace.round(d.g.tune.PingInterval) }

// lookTime returns how long a member's machine may take to answer. Under mu.
func (d *detector) lookTime(m *member) time.Duration {
	if d.g.Distances().meshed(m) {
		return m.gauge.Timeout(d.g.tune.LookInterval)
	}
	return d.g.tune.LookInterval
}

// limits returns the rules for the verdict on a member. Under mu.
func (d *detector) limits(id string, m *member, now time.Time) life.Limits {
	g, t := d.g, d.g.tune
	l := life.Limits{Suspect: t.SuspectAfter, Accuse: t.AccuseAfter, Held: t.SuspectAfter, Dead: deadAfter, OrphanAge: t.OrphanAge, Ring: g.scoped()}
	if g.cfg.Present != nil {
		l.Looks = t.LookMisses
	}
	if p := g.partners[id]; p != nil {
		l.Down = p.down
	}
	if g.Distances().meshed(m) {
		l.Suspect, l.Dead, l.Lossy = m.gauge.Misses(t.SuspectAfter), int(distance.Dead/pingInterval), true
		l.Accuse, l.Held = max(2*t.AccuseAfter, l.Suspect), l.Dead // its way may be under repair
		// The node dies later, and the sum stays the same: the managers and the leases of floating addresses count on it.
		l.OrphanAge /= 2
	} else if m.slowness(now) > t.PingInterval {
		l.Held = l.Dead // memberlist's times don't grow
	}
	return l
}

// deadAfter is how many pings in a row a partner must miss to be dead: as long as memberlist's suspicion lasts.
const deadAfter = 12

// stallMost bounds the delay that a node's timers grow to.
const stallMost = 4 * time.Second

// paceMost bounds how many times longer than Tuning.PingInterval a round may take.
const paceMost = 16

// roundMost bounds a round for long intervals.
const roundMost = 4 * time.Second

// pace slows a node's pings and retries down while most answers come late. Otherwise an overloaded
// node, or network, would suspect everybody, and the pings that follow would keep it overloaded.
// Nodes that never answer don't slow it down.
type pace struct {
	delays [7]time.Duration // of the last answers
	next   int
	noted  bool // in this round
}

func (p *pace) note(delay time.Duration) {
	p.delays[p.next], p.noted = delay, true
	p.next = (p.next + 1) % len(p.delays)
}

// endRound forgets old delays if no answer came: all partners may be dead.
func (p *pace) endRound() {
	if !p.noted {
		for i := range p.delays {
			p.delays[i] /= 2
		}
	}
	p.noted = false
}

// round returns how long to wait for answers.
func (p *pace) round(usual time.Duration) time.Duration {
	sorted := p.delays
	slices.Sort(sorted[:])
	return max(usual, min(4*sorted[len(sorted)/2], paceMost*usual, roundMost))
}
