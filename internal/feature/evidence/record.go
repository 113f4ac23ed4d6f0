package evidence

import (
	"maps"
	"net/netip"
	"slices"
	"time"
)

const (
	// Remembered is how long a record keeps a way after its last connection.
	Remembered = 5 * time.Minute
	// MaxWays bounds a record.
	MaxWays = 1024
	// pause is the longest time between two failures of one series.
	pause = 35 * time.Second
)

// Way sums up the connections with the same ends.
type Way struct {
	Ends   Ends
	Last   Outcome // the last failure, or else the last connection
	Failed uint64

	touched      time.Time
	since, tried time.Time     // of the present series of failures
	series       int           // its failures
	tapAt        time.Duration // how long the tap had run at its beginning
	lastTapAt    time.Duration // and at its last failure
	alone        bool          // other replicas have worked during the series
	mixed        bool          // a success lies between this series and the one just before
}

// scope is a set of ways. Empty fields stand for all clients of the source, and for all replicas.
type scope struct {
	protocol, kind, source, from, destination string
	port                                      uint16
	v6                                        bool
	client                                    netip.Addr
	replica                                   string
}

func (e Ends) scope(oneClient, oneReplica bool) scope {
	s := scope{protocol: e.Protocol, kind: e.Kind, source: e.Source, from: e.From, destination: e.Destination,
		port: e.Port(), v6: e.Asked.Addr().Is6()}
	if e.Kind == FromOutside {
		s.source = ""
	}
	if oneClient {
		s.client = e.Client
	}
	if oneReplica {
		s.replica = e.ServerTask
	}
	return s
}

// scopes returns all scopes that have these ends.
func (e Ends) scopes() []scope {
	return []scope{e.scope(false, false), e.scope(false, true), e.scope(true, false), e.scope(true, true)}
}

// clears returns the scopes for which a success counts. A node may know less of a failed connection: no published
// port, no sending node, or no service behind the proxy.
func (e Ends) clears() []scope {
	translated, aimless := e, e
	translated.Asked = netip.AddrPortFrom(e.Asked.Addr(), e.Server.Port())
	strange := translated
	strange.From = UnknownNode
	if e.Kind == FromProxy {
		aimless.Destination = anyReplica
	}
	out := e.scopes()
	for _, vague := range []Ends{translated, strange, aimless} {
		if vague != e {
			out = append(out, vague.scope(false, false), vague.scope(true, false))
		}
	}
	return out
}

// Port returns the port as the client's user knows it, or 0.
func (e Ends) Port() uint16 {
	switch {
	case e.Destination == anyReplica:
		return 0
	case e.Kind == FromProxy:
		return e.Server.Port()
	}
	return e.Asked.Port()
}

// successes has the last time at which a connection was answered, passed data, and ended well.
type successes struct {
	answered, worked, closed time.Time
	replied                  bool          // the server has sent data
	used                     bool          // a connection has passed data. conntrack can't tell, so there a handshake counts
	tapAt                    time.Duration // how long the tap had run at the last of them
}

func later(a, b time.Time) time.Time {
	if b.After(a) {
		return b
	}
	return a
}

func (s successes) last() time.Time { return later(s.answered, later(s.worked, s.closed)) }

// beyond returns when a connection last came further than one that has failed.
func (s successes) beyond(o Outcome) time.Time {
	switch {
	case o.Stage <= FirstAnswer:
		return s.answered
	case o.End == EndMissing:
		return s.closed // only a connection's end shows that nothing is missing
	}
	return later(s.worked, s.closed)
}

// Record remembers what has become of connections. Its size is bounded.
type Record struct {
	ways map[Ends]*Way
	good map[scope]successes
	// Tapped is how long the devices have been watched so far. Only then are successes seen.
	Tapped time.Duration
}

// NewRecord returns an empty record.
func NewRecord() *Record { return &Record{ways: map[Ends]*Way{}, good: map[scope]successes{}} }

// Add notes an outcome. was is the one that the record has got for the same connection, or the zero value.
func (r *Record) Add(e Ends, o, was Outcome) {
	w := r.ways[e]
	if w == nil {
		r.makeRoom()
		w = &Way{Ends: e}
		r.ways[e] = w
	}
	w.touched = later(w.touched, later(o.Since, o.Tried))
	r.succeed(e, o, was)
	switch {
	case o.State == Failed:
		r.fail(w, o, was.State != Failed || w.series == 0) // a longer trail may have changed the ends
	case was.State == Failed && was.End == EndMute && w.series > 0: // the client has only taken its time
		w.Failed--
		w.series--
	case w.Failed == 0:
		w.Last = o
	}
}

// habitsOf returns what a client's earlier connections have shown. The proxy's silence is that of a replica.
func (r *Record) habitsOf(e Ends) habits {
	replied := r.good[e.scope(true, false)].replied
	return habits{clientSpeaks: replied && e.Kind == FromOutside && e.From == "", serverReplies: replied && e.Destination != Proxy}
}

func (r *Record) succeed(e Ends, o, was Outcome) {
	if o.Opened.IsZero() && o.State != Works {
		return
	}
	if e.Kind == FromProxy && o.State == Works { // while it has a connection, the proxy opens no other
		o.Opened = o.Since
	}
	for _, key := range e.clears() {
		s := r.good[key]
		s.answered, s.replied = later(s.answered, o.Opened), s.replied || o.Replied
		s.used = s.used || o.State == Works || o.Way.first().Kind == Tracked
		switch {
		case o.State == Works && o.Closed:
			s.closed = later(s.closed, o.Since)
		case o.State == Works:
			s.worked = later(s.worked, o.Since)
		case o.State == Failed && was.State == Works && s.worked.Equal(was.Since):
			s.worked = time.Time{} // the connection only began well
		}
		if o.State == Works || o.State == Answered && o.Closed {
			s.tapAt = r.Tapped
		}
		r.good[key] = s
	}
}

func (r *Record) fail(w *Way, o Outcome, isNew bool) {
	if isNew {
		recent := o.Since.Sub(w.tried) <= pause
		worked := r.good[w.Ends.scope(true, true)].beyond(o).After(w.since)
		if !recent || worked {
			w.mixed = recent && w.Last.Stage == o.Stage && o.Since.After(w.tried)
			w.since, w.series, w.tapAt, w.alone = o.Since, 0, r.Tapped, false
		}
		others := r.good[w.Ends.scope(false, false)].beyond(o)
		w.alone = w.alone || w.series > 0 && others.After(w.since)
		w.Failed++
		w.series++
	}
	if o.Tried.After(w.tried) {
		w.tried, w.lastTapAt = o.Tried, r.Tapped
	}
	// A drop may come late, as when a neighbour stays silent. It then tells more than the next connections do yet.
	queued := w.series > 1 && w.Last.Lost.dropped() && !o.Lost.dropped() && o.Since.Sub(w.Last.Since) < 10*time.Second
	if !queued || o.Stage != w.Last.Stage {
		w.Last = o
	}
}

// makeRoom forgets a way if the record is full. Of some random ones it takes the one with the fewest failures, so
// that a flood from many addresses displaces mostly itself.
func (r *Record) makeRoom() {
	if len(r.ways) < MaxWays {
		return
	}
	var least *Way
	tries := 16
	for _, w := range r.ways {
		if least == nil || w.series < least.series || w.series == least.series && w.touched.Before(least.touched) {
			least = w
		}
		tries--
		if tries == 0 {
			break
		}
	}
	delete(r.ways, least.Ends)
	if len(r.good) > 8*MaxWays {
		r.forgetSuccesses(time.Time{})
	}
}

// forgetSuccesses keeps the successes that concern a way of the record, and the newest ones after a time. A scan displaces
// the ways that work, but their successes still tell a ban from a fault.
func (r *Record) forgetSuccesses(before time.Time) {
	kept := map[scope]successes{}
	type dated struct {
		key scope
		at  time.Time
	}
	var newest []dated
	for key, s := range r.good {
		if s.last().After(before) {
			newest = append(newest, dated{key, s.last()})
		}
	}
	slices.SortFunc(newest, func(a, b dated) int { return b.at.Compare(a.at) })
	for _, d := range newest[:min(len(newest), MaxWays)] {
		kept[d.key] = r.good[d.key]
	}
	for e := range r.ways {
		for _, key := range e.scopes() {
			if s, ok := r.good[key]; ok {
				kept[key] = s
			}
		}
	}
	r.good = kept
}

// Expire forgets old ways.
func (r *Record) Expire(now time.Time) {
	before := len(r.ways)
	maps.DeleteFunc(r.ways, func(_ Ends, w *Way) bool { return now.Sub(w.touched) > Remembered })
	if len(r.ways) < before {
		r.forgetSuccesses(now.Add(-Remembered))
	}
}

// Summary is a way with the record's opinion of it.
type Summary struct {
	Way
	FailedAt, WorkedAt time.Time // zero: never
	// Failing is set if no connection has come further since the last failure. Mixed is set if they fail and work in turn.
	Failing, Mixed bool
}

// Ways returns all ways, in no order.
func (r *Record) Ways(now time.Time) []Summary {
	out := make([]Summary, 0, len(r.ways))
	for _, w := range r.ways {
		s := Summary{Way: *w, FailedAt: w.tried, WorkedAt: r.good[w.Ends.scope(true, true)].last()}
		s.Failing = r.failing(w) && r.isLatest(w, now)
		s.Mixed = w.series > 0 && (w.mixed && w.Last.End != EndMute && w.series < 3 || r.failing(w) && !s.Failing)
		out = append(out, s)
	}
	return out
}

// failing reports whether no success is known that came after a way's last failure. A success with another replica counts,
// unless the failures have gone on beside such successes.
func (r *Record) failing(w *Way) bool {
	return w.series > 0 && !r.good[w.Ends.scope(true, w.alone)].beyond(w.Last).After(w.tried)
}
