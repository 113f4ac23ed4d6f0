package runner

import (
	"cmp"
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/spec"
)

// watchListening puts a replica into the balancers when it listens, which Swarm
// does before (so that it refuses a request in each rolling update), and takes one
// that no longer does out: what they would send it is refused. One that does not
// within a time, 0: for ever, is given up.
//
// Where others take connections, a new one has time to open all its sockets; where none
// does, any is better than none.
func (r *runner) watchListening(ctx context.Context, t spec.Task) {
	within := t.ListenWithin
	r.mu.Lock()
	open, heard := !r.fit.quiet, r.fit.heard
	in := open && r.fit.deaf == noCause // it is in the balancers, as far as this goes
	r.mu.Unlock()
	begun := time.Now()
	run := begun // as far as that is known of a program that an earlier agent started
	if st, err := r.programState(ctx); err == nil {
		run = run.Add(-min(st.Age(), readyTimeout))
	}
	var deaf time.Time
	ports := held{all: open}
	var opens opening
	soon := readyFirst
	others := !in && r.node.Served(t)
	for {
		if r.isPaused() { // which is no time that it had
			if !sleep.For(ctx, doubtInterval) {
				return
			}
			begun, run = begun.Add(doubtInterval), run.Add(doubtInterval)
			continue
		}
		up, err := r.rt.Listening(ctx, r.id, !in && others)
		if ctx.Err() != nil {
			return
		}
		now := time.Now()
		idle := now.Sub(run) >= readyTimeout
		maybe := ports.look(up.Maybe, now) || idle && !heard && up.Serves == 0 && r.forwarding(t)
		wait := sleep.UntilBeat(cmp.Or(r.cfg.Poll, listenInterval))
		serves := err == nil && up.Serves > 0
		if !serves {
			opens = opening{}
		}
		switch {
		case serves && !in && others && !opens.done(up.Serves, now):
			wait = ReadyInterval
		case serves, err != nil && !open && idle:
			// Where that can't be known, time must do.
			open, heard, deaf, in = true, true, time.Time{}, true
			r.judge(func(f *fitness) { f.quiet, f.idle, f.heard, f.deaf = false, false, true, noCause })
		case err != nil: // not known
			wait = doubtInterval
		case maybe && !heard:
			open, deaf, in = true, time.Time{}, true
			r.judge(func(f *fitness) { f.quiet, f.idle, f.deaf = false, false, noCause })
		case !open:
			// Most listen within milliseconds of their start.
			wait, soon = soon, min(2*soon, ReadyInterval)
			if idle {
				wait = doubtInterval
				r.judge(func(f *fitness) { f.idle = true })
			}
			if within <= 0 && now.Sub(begun) > slowAfter {
				wait = listenInterval
			}
		case deaf.IsZero():
			deaf, wait = now, doubtInterval
		default:
			if wait = doubtInterval; now.Sub(deaf) >= deafAfter {
				in, others = false, r.node.Served(t)
				r.judge(func(f *fitness) { f.deaf = notListening })
			}
		}
		if within > 0 && !heard {
			if now.Sub(begun) >= within {
				r.judge(func(f *fitness) {
					f.dead = cause.Progressf("has not listened within %s, as the one does that it was to replace", within)
				})
			}
			wait = min(wait, doubtInterval)
		}
		if !sleep.For(ctx, wait) {
			return
		}
	}
}

// opening tells when a program has opened what it serves: one socket after another, and
// the first may not be the one that its clients call.
type opening struct {
	n            int
	first, since time.Time // since there is any, since there are n
}

// openTime is how long no further socket has come of a program that has opened them all.
// They are a few system calls apart; a program that needs longer between its ports has a
// health check.
const openTime = 100 * time.Millisecond

// done takes how many there are now. It does not wait longer for a program that opens
// and closes all the time than for one that opens none.
func (o *opening) done(n int, now time.Time) bool {
	if o.n == 0 {
		o.first = now
	}
	if o.n != n {
		o.n, o.since = n, now
	}
	return now.Sub(o.since) >= openTime || now.Sub(o.first) >= readyTimeout
}

// held tells ports that a server keeps from those that a client has for as long as
// it waits for an answer: a server's is the same in every look.
type held struct {
	all   bool // those of the first look have been there for long
	since map[uint16]time.Time
}

// look takes up what is there now, and tells whether a port has been for readyTimeout.
func (h *held) look(ports []uint16, now time.Time) bool {
	if len(ports) == 0 {
		*h = held{}
		return false
	}
	long := false
	next := make(map[uint16]time.Time, len(ports))
	for _, p := range ports {
		since, ok := h.since[p]
		if !ok {
			if since = now; h.all {
				since = time.Time{}
			}
		}
		next[p] = since
		long = long || now.Sub(since) >= readyTimeout
	}
	h.all, h.since = false, next
	return long
}
