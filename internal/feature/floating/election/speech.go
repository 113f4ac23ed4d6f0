package election

import (
	"maps"
	"slices"
	"time"
)

// Reach is to whom a node sends its Status.
type Reach uint8

// The reaches. The link gets each message.
const (
	Nobody Reach = iota
	Speakers
	Everybody
)

// stagger is for how long each node of a large cluster delays the others' first words.
const stagger = 5 * time.Millisecond

// speech is what an Election keeps to tell when its node sends its Status.
type speech struct {
	speaks  bool
	vacancy time.Time // since when fewer than enough fitter nodes speak
	greet   bool      // a node has begun to speak
	alarm   time.Time // until then another node doubts

	told            Status
	toldAt, pulseAt time.Time
}

func (e *Election) alarmed(now time.Time) bool { return e.misses >= doubtMisses || now.Before(e.alarm) }

// chooseSpeakers decides whether this node is one of the fittest few. In a large cluster nodes begin at different
// times, so that the first ones keep most others silent.
func (e *Election) chooseSpeakers(now time.Time) {
	fitter := 0
	for _, p := range e.peers {
		if p.rank(&e.self) > 0 {
			fitter++
		}
	}
	var wait time.Duration
	if e.in.Nodes > speakers && !e.speaks {
		wait = time.Duration(^e.self.lot>>48) * time.Duration(e.in.Nodes) * stagger >> 16
	}
	e.speaks = since(&e.vacancy, now, fitter < speakers) >= wait || e.self.Stage != Standby ||
		now.Before(e.former) || e.in.MoveTo == e.self.id && e.self.Moves < e.in.Moves
}

func (e *Election) status() Status {
	s := e.self.Status
	s.Former = (e.handing || e.stepped.Before(e.former)) && !e.in.Unusable && !s.Deaf
	if !s.Stage.claims() {
		s.Term = e.term
		s.Doubts = e.misses >= doubtMisses
		s.Vouches = e.alarmed(e.stepped) && e.stepped.Sub(e.alive) < vouch
	}
	return s
}

// Tell returns the node's Status, and to whom to send it now.
func (e *Election) Tell(now time.Time) (Status, Reach) {
	s, was := e.status(), e.told
	var reach Reach
	switch {
	case !e.speaks && was.Stage == Standby:
		return s, Nobody
	case due(&e.pulseAt, now, pulse), s.Stage != was.Stage, s.Former != was.Former,
		s.Fitness.compare(was.Fitness) != 0:
		reach = Everybody
	case s != was, e.greet, (s.Stage.claims() || e.alarmed(now)) && due(&e.toldAt, now, beat):
		reach = Speakers
	default:
		return s, Nobody
	}
	e.told, e.toldAt, e.greet = s, now, false
	return s, reach
}

// Speakers returns the IDs of the other nodes that speak.
func (e *Election) Speakers() []string { return slices.Collect(maps.Keys(e.peers)) }
