package evidence

import (
	"slices"
	"time"
)

// stall is a sign that an established connection is stuck.
type stall struct {
	stage   Stage
	lost    Trail
	end     string // empty: the trail tells
	since   time.Time
	copies  int
	certain bool // missing sightings can't explain it
}

// stallAt returns the certain stall of a packet that was sent once.
func stallAt(stage Stage, lost Trail) *stall {
	return &stall{stage: stage, lost: lost, since: lost.began(), copies: 1, certain: true}
}

// findStall returns the first sign that shows a drop, else the first sign, else nil.
func (c *Conn) findStall(earlier history) *stall {
	signs := slices.DeleteFunc([]*stall{
		c.gap(client), c.gap(server),
		c.retransmitted(client), c.retransmitted(server),
		c.abandoned(client), c.abandoned(server),
		c.droppedWithReset(),
		c.droppedWithICMP(client), c.droppedWithICMP(server),
		c.queued(client), c.queued(server),
		c.unanswered(earlier),
		c.silent(earlier),
	}, func(s *stall) bool { return s == nil })
	if len(signs) == 0 {
		return nil
	}
	if i := slices.IndexFunc(signs, func(s *stall) bool { return s.lost.dropped() }); i >= 0 {
		return signs[i]
	}
	return signs[0]
}
