package evidence

import (
	"maps"
	"slices"
	"time"
)

const (
	// MaxSightings bounds those that a tracker keeps of all its connections.
	MaxSightings = 20000
	// keepOpen is how long a silent connection is kept. TCP doubles its pauses, and reaches this one after a minute.
	keepOpen = 35 * time.Second
	// keepEnded is how long a trace can still ask for a connection that has ended.
	keepEnded = 6 * time.Second
)

// Followed is a connection that a tracker has.
type Followed struct {
	Conn
	Ends    Ends
	Outcome Outcome
	Ours    bool // see [Scene.Ends]

	recorded Outcome   // the last one that the record has got
	judged   time.Time // zero: a sighting has come since
	named    int       // the length of the trail that has given Ends
}

// endedWell reports whether the connection has closed, and no packet lacks its answer.
func (c *Followed) endedWell() bool { return c.Outcome.Closed && c.Outcome.Lost == nil }

// isDue reports whether a new sighting or a timeout can change the connection's outcome.
func (c *Followed) isDue() bool {
	return c.judged.IsZero() || !c.endedWell() && c.judged.Sub(c.seen) <= 2*AnswerTimeout
}

// keepFor returns how long the connection is kept after its last sighting.
func (c *Followed) keepFor() time.Duration {
	refused := c.Outcome.Closed && c.Outcome.Stage == FirstPacket
	if c.endedWell() || refused {
		return keepEnded
	}
	return keepOpen
}

// isUsers reports whether the connection is one of Shoal's users, and no trace.
func (c *Followed) isUsers() bool { return c.Ours && !c.Outcome.Opening.traced() }

// isDecided reports whether the outcome can replace the recorded one. A failure stands until the connection comes further.
func (c *Followed) isDecided() bool {
	switch {
	case c.Outcome.State == Open:
		return false
	case c.Outcome.State == Failed:
		return true
	}
	return c.recorded.State != Failed || c.Outcome.Lost == nil
}

// Tracker judges connections by their sightings, and keeps the outcomes in its record.
type Tracker struct {
	*Record
	// Failures counts the connections that have failed, by the end of their lost packet.
	Failures map[string]uint64

	conns    map[uint32]*Followed
	troubled time.Time // when a packet was last dropped or retransmitted while the capture was off
}

// NewTracker returns a tracker that has seen nothing.
func NewTracker() *Tracker {
	return &Tracker{Record: NewRecord(), Failures: map[string]uint64{}, conns: map[uint32]*Followed{}}
}

// See takes a sighting. capturing says whether the capture is on.
func (t *Tracker) See(s Sighting, capturing bool) {
	c := t.conns[s.Conn]
	if c == nil && s.Kind == Rejected {
		return
	}
	if c == nil {
		c = &Followed{}
		t.conns[s.Conn] = c
	}
	c.add(s, capturing)
	c.judged = time.Time{}
}

// Interrupt notes that sightings are missing from now on, so that their lack proves nothing.
func (t *Tracker) Interrupt() {
	for _, c := range t.conns {
		c.complete = false
	}
}

// Judge brings the outcomes up to date. It reports whether the mere passing of time can still change one.
func (t *Tracker) Judge(s Scene, now time.Time) (pending bool) {
	var due []*Followed
	size := 0
	for id, c := range t.conns {
		switch {
		case c.isDue():
			due = append(due, c)
		case now.Sub(c.seen) > c.keepFor():
			delete(t.conns, id)
			continue
		}
		size += c.size
	}
	slices.SortFunc(due, func(a, b *Followed) int { return a.seen.Compare(b.seen) })
	for _, c := range due {
		t.judge(c, s, now)
	}
	if size > MaxSightings {
		t.shrink(size)
	}
	return due != nil
}

func (t *Tracker) judge(c *Followed, s Scene, now time.Time) {
	if opening := c.opening(); len(opening) != c.named {
		c.Ends, c.Ours = s.Ends(opening)
		c.named = len(opening)
	}
	c.Outcome, c.judged = c.judge(now, t.historyOf(c.Ends)), now
	if !c.capturing && t.isNewTrouble(c, s, now) {
		t.troubled = later(t.troubled, c.seen)
	}
	if c.isDecided() && c.isUsers() {
		t.record(c, s)
	}
}

// isNewTrouble reports whether a packet lacks its answer on a way that has had no failure lately.
func (t *Tracker) isNewTrouble(c *Followed, s Scene, now time.Time) bool {
	if !c.Ours || c.Outcome.Lost == nil || s.intended(c.Ends, c.Outcome) {
		return false
	}
	w := t.ways[c.Ends]
	return w == nil || !w.failedLately(now)
}

// record adds a connection's outcome to the record and to the counters, unless the connection is meant to fail.
func (t *Tracker) record(c *Followed, s Scene) {
	o, was := c.Outcome, c.recorded
	if o.State == Failed && s.intended(c.Ends, o) {
		return
	}
	newlyFailed := o.State == Failed && was.State != Failed
	if newlyFailed && o.End != EndMute { // a silent client may yet send, and a counter can't go back
		end, _ := s.end(c.Ends, o)
		t.Failures[end]++
	}
	t.Add(c.Ends, o, was)
	if o.State != Answered || was.State != Works {
		c.recorded = o
	}
}

// shrink forgets connections until a quarter of the room is free: first those without trouble, and the oldest.
func (t *Tracker) shrink(size int) {
	worth := func(id uint32) time.Time {
		c := t.conns[id]
		if c.Outcome.Lost != nil || c.Outcome.Opening.traced() {
			return c.seen.Add(keepEnded)
		}
		return c.seen
	}
	for _, id := range slices.SortedFunc(maps.Keys(t.conns), func(a, b uint32) int { return worth(a).Compare(worth(b)) }) {
		if size <= MaxSightings*3/4 {
			return
		}
		size -= t.conns[id].size
		delete(t.conns, id)
	}
}

// Undecided returns how long it can take until the wanted connections that lack an answer now count as failed.
func (t *Tracker) Undecided(now time.Time, wanted func(Ends) bool) (wait time.Duration) {
	const longest = AnswerTimeout + transitTime
	for _, c := range t.conns {
		waiting := c.Outcome.Lost != nil && c.Outcome.State != Failed
		if waiting && c.isUsers() && wanted(c.Ends) {
			wait = max(wait, c.Outcome.Since.Add(longest).Sub(now))
		}
	}
	return min(wait, longest)
}

// Since returns the connections that were judged, and whose first packet was seen after a time, the oldest first.
func (t *Tracker) Since(at time.Time) (out []Followed) {
	for _, c := range t.conns {
		opening := c.Outcome.Opening
		sawFirstPacket := opening != nil && opening.sender() == client && !opening.has(ACK|RST)
		if sawFirstPacket && opening.began().After(at) {
			out = append(out, *c)
		}
	}
	slices.SortFunc(out, func(a, b Followed) int { return a.Outcome.Opening.began().Compare(b.Outcome.Opening.began()) })
	return out
}
