package dns

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	mdns "github.com/miekg/dns"
)

// query is one question on its way through a list of resolvers. One goroutine owns it.
type query struct {
	f        *forwarder
	who      *asking
	question mdns.Question
	flags    flags
	late     func(*mdns.Msg)

	tries   []try
	sends   []*send
	results chan result
	// What the next send needs; nil: not claimed yet. The turn is claimed once the socket is given.
	socket, turn *turn
}

// send is one exchange with a resolver.
type send struct {
	to     int // index in query.tries
	socket *turn
	cancel context.CancelFunc
	state  atomic.Int32
}

// States of a send.
const (
	awaited  int32 = iota
	belated        // the answer is not waited for any more, but wanted
	replaced       // given up, and its socket belongs to another send
	done
)

// result is the outcome of a send.
type result struct {
	from int // index in query.tries
	m    *mdns.Msg
	err  error
}

// askAll asks resolvers in their order. What a later one says counts only once those
// before it have failed: refused, failed to answer, or kept silent for longer than is
// usual for them; unsure tells that it is so, and that they may know better.
// late gets the answer of a resolver that was passed over, if it still comes.
func (f *forwarder) askAll(ctx context.Context, up *upstreams, question mdns.Question, do, cd bool, late func(*mdns.Msg)) (m *mdns.Msg, unsure bool, err error) {
	q := &query{f: f, who: up.who, question: question, flags: flags{do: do, cd: cd}, late: late,
		tries: f.tries(up), results: make(chan result, len(up.servers)*maxSends)}
	chosen := 0
	defer func() { q.end(chosen) }()
	for ctx.Err() == nil {
		now := time.Now()
		best, choiceAt := choose(q.tries, now)
		if best >= 0 {
			chosen = best
			return q.tries[best].m, passed(q.tries[:best], q.tries[best].m), nil
		}
		over, overAt := settled(q.tries, now)
		if over {
			break
		}
		next, dueAt := due(q.tries, now)
		var missing <-chan struct{}
		var replaceAt time.Time
		if next < 0 {
			q.unclaim()
		} else if missing, replaceAt = q.claim(next, now); missing == nil {
			if !q.send(next) {
				break
			}
			continue
		}
		q.wait(ctx, missing, soonest(now, choiceAt, overAt, dueAt, replaceAt))
	}
	m, err = worst(q.tries)
	return m, true, err
}

// soonest returns the first of the times that is after now, or zero. A time that has passed
// would end a wait at once, and the loop around that wait would spin.
func soonest(now time.Time, times ...time.Time) time.Time {
	var first time.Time
	for _, t := range times {
		if t.After(now) && (first.IsZero() || t.Before(first)) {
			first = t
		}
	}
	return first
}

// wait returns after a result, when given is closed, or at a time; zero: at none.
func (q *query) wait(ctx context.Context, given <-chan struct{}, until time.Time) {
	var timeout <-chan time.Time
	if !until.IsZero() {
		timeout = time.After(time.Until(until))
	}
	select {
	case <-ctx.Done():
	case <-given:
	case <-timeout:
	case r := <-q.results:
		t := &q.tries[r.from]
		t.running--
		if r.err != nil {
			t.err = r.err
		} else if !t.good() {
			t.m = r.m
		}
	}
}

// claim gets a socket and a turn for a send to resolver i. While one is missing, it returns
// the channel that announces it, and the time at which to call claim again.
//
// If sockets are short, the query gives up an earlier resolver that has had its time, and uses
// that socket. Otherwise a silent resolver could keep all sockets from one that works.
func (q *query) claim(i int, now time.Time) (missing <-chan struct{}, again time.Time) {
	if q.socket == nil {
		q.socket = q.f.sockets.claim(q.who)
	}
	for _, s := range q.sends {
		if s.to >= i || q.socket.ready() {
			continue
		}
		if t := &q.tries[s.to]; now.Sub(t.asked) < t.patience {
			again = soonest(now, again, t.asked.Add(t.patience))
		} else if s.state.CompareAndSwap(awaited, replaced) {
			s.cancel()
			q.socket.release()
			q.socket = s.socket
		}
	}
	if !q.socket.ready() {
		return q.socket.given, again
	}
	if q.turn == nil {
		q.turn = q.f.turns.claim(q.who)
	}
	if !q.turn.ready() {
		return q.turn.given, time.Time{}
	}
	return nil, time.Time{}
}

// unclaim releases what was claimed for a send that is not needed any more.
func (q *query) unclaim() {
	q.socket.release()
	q.turn.release()
	q.socket, q.turn = nil, nil
}

// send asks resolver i with the claimed socket and turn. It returns false if the forwarder is closed.
func (q *query) send(i int) bool {
	f, t := q.f, &q.tries[i]
	now := time.Now()
	if t.asked.IsZero() {
		*t = f.newTry(t.key) // more may be known of the resolver after the wait for a turn
		t.asked = now
	}
	t.sent = now
	t.sends++
	surplus, heard := f.sending(t.key, now)
	if surplus && i < len(q.tries)-1 {
		q.unclaim() // like a lost packet: it is sent again in time
		return true
	}
	if t.running == 0 && heard.After(t.asked) {
		t.asked = now // the resolver was only slow, and gets this question now for the first time
	}
	if !f.begin() {
		return false
	}
	t.running++
	ctx, cancel := context.WithTimeout(f.ctx, forwardTimeout)
	s := &send{to: i, socket: q.socket, cancel: cancel}
	key, fl := t.key, q.flags
	fl.typed, fl.gone = t.sends > 1, q.turn.release
	q.sends, q.socket, q.turn = append(q.sends, s), nil, nil
	go func() {
		defer f.wg.Done()
		defer cancel()
		m, err := f.exchange(ctx, key, q.question, fl)
		fl.gone()
		state := s.state.Swap(done)
		if state == replaced {
			return
		}
		s.socket.release()
		if state == awaited {
			q.results <- result{i, m, err}
			return
		}
		f.linger(key, false)
		if err == nil {
			q.late(m)
		}
	}()
	return true
}

// end cancels the sends. One to a resolver before the chosen one may go on; see [forwarder.linger].
func (q *query) end(chosen int) {
	q.unclaim()
	q.f.unheard(q.tries)
	for _, s := range q.sends {
		key := q.tries[s.to].key
		if s.to >= chosen || !q.f.linger(key, true) {
			s.cancel()
		} else if !s.state.CompareAndSwap(awaited, belated) {
			q.f.linger(key, false)
		}
	}
}

// passed tells whether one of the resolvers before the one that gave an answer may know
// better. One that refuses a question leaves it to the others.
func passed(before []try, m *mdns.Msg) bool {
	return slices.ContainsFunc(before, func(t try) bool {
		return t.m == nil || t.m.Rcode != mdns.RcodeRefused || !answers(m)
	})
}
