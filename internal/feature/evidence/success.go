package evidence

import (
	"slices"
	"time"
)

// successes has the last time at which a connection of a scope was answered, passed data, and ended well.
type successes struct {
	answered, worked, closed time.Time
	replied                  bool          // the server has sent data
	used                     bool          // a connection has passed data. conntrack can't tell, so there a handshake counts
	capturedAt               time.Duration // [Record.Captured] at the last success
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

// add notes how far a connection has come. was is its earlier outcome.
func (s *successes) add(o, was *Outcome, captured time.Duration) {
	s.answered = later(s.answered, o.Opened)
	s.replied = s.replied || o.Replied
	s.used = s.used || o.State == Works || o.Opening.byConntrack()
	switch o.State {
	case Works:
		s.capturedAt = captured
		if o.Closed {
			s.closed = later(s.closed, o.Since)
		} else {
			s.worked = later(s.worked, o.Since)
		}
	case Answered:
		if o.Closed {
			s.capturedAt = captured
		}
	case Failed:
		if was.State == Works && s.worked.Equal(was.Since) { // the connection only began well
			s.worked = time.Time{}
		}
	}
}

// addSuccess notes an outcome in all its scopes, if the connection was at least answered.
func (r *Record) addSuccess(e Ends, o, was Outcome) {
	if o.Opened.IsZero() && o.State != Works {
		return
	}
	if e.Kind == FromProxy && o.State == Works { // while it has a connection, the proxy opens no other
		o.Opened = o.Since
	}
	for _, key := range e.successScopes() {
		s := r.successes[key]
		s.add(&o, &was, r.Captured)
		r.successes[key] = s
	}
}

// historyOf returns what a client's earlier connections have shown. The proxy's silence is that of a replica.
func (r *Record) historyOf(e Ends) history {
	replied := r.successes[e.scope(oneClient, allReplicas)].replied
	return history{
		clientSends:   replied && e.isDirectFromOutside(),
		serverReplies: replied && e.Destination != Proxy,
	}
}

// forgetSuccesses keeps the successes that concern a way of the record, and the newest ones after a time. A scan displaces
// the ways that work, but their successes still tell a ban from a fault.
func (r *Record) forgetSuccesses(before time.Time) {
	kept := r.newestSuccesses(before)
	for e := range r.ways {
		for _, key := range e.scopes() {
			if s, ok := r.successes[key]; ok {
				kept[key] = s
			}
		}
	}
	r.successes = kept
}

// newestSuccesses returns at most MaxWays of the successes after a time.
func (r *Record) newestSuccesses(since time.Time) map[scope]successes {
	type dated struct {
		key scope
		at  time.Time
	}
	var newest []dated
	for key, s := range r.successes {
		if s.last().After(since) {
			newest = append(newest, dated{key, s.last()})
		}
	}
	slices.SortFunc(newest, func(a, b dated) int { return b.at.Compare(a.at) })
	out := map[scope]successes{}
	for _, d := range newest[:min(len(newest), MaxWays)] {
		out[d.key] = r.successes[d.key]
	}
	return out
}
