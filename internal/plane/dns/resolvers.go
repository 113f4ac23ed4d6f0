package dns

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	mdns "github.com/miekg/dns"
)

// Times of asking several resolvers.
const (
	// patience is how long the next resolvers' addresses wait for the answer of an
	// earlier one, or three times what that usually takes, up to maxPatience.
	patience, maxPatience = 600 * time.Millisecond, time.Second
	// notFoundPatience times as long a "no such name" waits: it is the usual answer of
	// a resolver that doesn't know the names of the one before it.
	notFoundPatience = 4
	// A resolver that answers nothing is waited for half as long each time, down to
	// twice what it usually takes, within these bounds.
	minSilent, maxSilent = 50 * time.Millisecond, 250 * time.Millisecond
	// A question that a resolver has not answered is sent to it again: packets get
	// lost. To a slow one it is later, or all of its work would be done twice.
	resendMin, resendMax = time.Second, 2 * time.Second
	maxSends             = 3
	// A resolver that has left a steady stream of questions unanswered for as long as patience
	// gets muteSends of them per muteWindow, if there is another one to ask. That shows
	// when it is back, and a flood costs little more than with the other resolver alone.
	muteSends, muteWindow = 16, 50 * time.Millisecond
)

// serverKey identifies a resolver, by the namespace that it is asked from.
type serverKey struct {
	netns string
	addr  netip.AddrPort
}

// health is what is known of a resolver.
type health struct {
	srtt   time.Duration // smoothed time to an answer; 0: unknown
	heard  time.Time     // its last answer
	silent int           // how often in a row it was waited for in vain since
	missed time.Time     // the last of these times
	late   bool          // somebody still waits for an answer that is not needed any more
	plain  time.Time     // until then it is asked without EDNS0
	typed  time.Time     // until then it is asked for names as they were typed
	// unanswered is when the stream of questions without an answer began; zero: there is none.
	// sends counts the questions since window.
	unanswered, window time.Time
	sends              int
	// failed counts the questions in a row that it didn't answer; err and failedAt are the
	// last one's.
	failed   int
	err      error
	failedAt time.Time
}

// A FailedResolver has answered none of the last questions.
type FailedResolver struct {
	Addr netip.AddrPort
	Err  error // of the last question
}

// A resolver is reported as failed after failuresToReport questions in a row without an
// answer, the last of which is not older than failureAge.
const (
	failuresToReport = 2
	failureAge       = 10 * time.Minute
)

// FailedResolvers lists the resolvers that don't answer, as far as tasks have asked for
// names outside of the cluster lately.
func (s *Server) FailedResolvers() []FailedResolver {
	return s.forward.failedResolvers(time.Now())
}

func (f *forwarder) failedResolvers(now time.Time) []FailedResolver {
	f.mu.Lock()
	defer f.mu.Unlock()
	var out []FailedResolver
	for k, h := range f.health {
		if h.failed >= failuresToReport && now.Sub(h.failedAt) < failureAge && !slices.ContainsFunc(out, func(r FailedResolver) bool { return r.Addr == k.addr }) {
			out = append(out, FailedResolver{k.addr, h.err})
		}
	}
	slices.SortFunc(out, func(a, b FailedResolver) int { return a.Addr.Compare(b.Addr) })
	return out
}

// noteFailure notes that a resolver didn't answer a question.
func (f *forwarder) noteFailure(k serverKey, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.healthOf(k)
	h.failed++
	h.err, h.failedAt = err, time.Now()
}

// patience is how long addresses from the next resolvers wait for this one.
func (h *health) patience() time.Duration {
	if h.silent == 0 {
		return min(max(3*h.srtt, patience), maxPatience)
	}
	return max(patience>>min(h.silent, 8), min(max(2*h.srtt, minSilent), maxSilent))
}

// sending notes a question that is about to be sent, and tells whether it is more than
// a mute resolver should get.
func (h *health) sending(now time.Time) (surplus bool) {
	if h.unanswered.IsZero() || now.Sub(h.window) > patience {
		h.unanswered = now
	}
	if now.Sub(h.window) >= muteWindow {
		h.window, h.sends = now, 0
	}
	h.sends++
	return h.sends > muteSends && now.Sub(h.unanswered) >= patience
}

// try is what came of asking one resolver.
type try struct {
	key      serverKey
	patience time.Duration
	silent   bool      // it answered nothing lately
	asked    time.Time // for the first time; zero: not yet
	sent     time.Time // for the last time
	again    time.Duration
	sends    int
	running  int
	m        *mdns.Msg // its answer, whatever that says
	err      error
}

// good tells whether the resolver has said what there is, or that there is nothing.
func (t *try) good() bool {
	return t.m != nil && (t.m.Rcode == mdns.RcodeSuccess || t.m.Rcode == mdns.RcodeNameError)
}

// failed tells whether there is nothing to wait for.
func (t *try) failed() bool { return !t.good() && (t.m != nil || t.err != nil && t.running == 0) }

// choose returns the place of the answer that counts: the first good one in the order
// of the resolvers, once those before it have failed or had their time. Without one, -1
// and when there may be one without another answer; zero: never.
func choose(tries []try, now time.Time) (int, time.Time) {
	for i := range tries {
		if !tries[i].good() {
			continue
		}
		var until time.Time
		for _, e := range tries[:i] {
			if e.failed() {
				continue
			}
			wait := e.patience
			if !answers(tries[i].m) {
				wait *= notFoundPatience
			}
			if end := e.asked.Add(wait); end.After(until) {
				until = end
			}
		}
		if until.After(now) {
			return -1, until
		}
		return i, time.Time{}
	}
	return -1, time.Time{}
}

// due returns the place of the resolver to ask now, or -1, and when another one will be due;
// zero: never. The next one is asked as soon as those before it have failed or taken half
// of their time, so that its answer is there at the end of that. If several are due, the last
// goes first: the earlier ones have been silent for longer.
func due(tries []try, now time.Time) (place int, next time.Time) {
	place = -1
	for i := range tries {
		t := &tries[i]
		var at time.Time
		switch {
		case t.asked.IsZero():
			if i > 0 && !tries[i-1].failed() {
				at = tries[i-1].asked.Add(tries[i-1].patience / 2)
			}
		case t.m == nil && t.err == nil && t.sends < maxSends:
			at = t.sent.Add(t.again)
		default:
			continue
		}
		if !at.After(now) {
			place = i
		}
		if next = soonest(now, next, at); t.asked.IsZero() {
			break
		}
	}
	return place, next
}

// settled tells whether waiting for more is in vain: each resolver has failed, or one has
// answered with an error and the others keep silent and had their time. If not, it returns when
// that will be without another answer; zero: never.
func settled(tries []try, now time.Time) (bool, time.Time) {
	var until time.Time
	some := false
	for i := range tries {
		t := &tries[i]
		some = some || t.m != nil
		if t.failed() {
			continue
		}
		if !t.silent || t.asked.IsZero() || t.good() {
			return false, time.Time{}
		}
		if end := t.asked.Add(t.patience * notFoundPatience); end.After(until) {
			until = end
		}
	}
	switch {
	case until.IsZero():
		return true, until
	case !some:
		return false, time.Time{} // a silent resolver's answer is the only hope
	}
	return !until.After(now), until
}

// worst is what to say where no resolver has a good answer: the first that there is.
func worst(tries []try) (*mdns.Msg, error) {
	var errs []error
	for _, t := range tries {
		switch {
		case t.m != nil:
			return t.m, nil
		case t.err != nil:
			errs = append(errs, t.err)
		case !t.asked.IsZero():
			errs = append(errs, fmt.Errorf("resolver %s: no answer", t.key.addr))
		}
	}
	return nil, cmp.Or(errors.Join(errs...), errNotAsked)
}

// errNotAsked is the failure of a question whose time ran out in the queue.
var errNotAsked = errors.New("timed out before a resolver could be asked: too many queries")

// tries lists whom to ask.
func (f *forwarder) tries(up *upstreams) []try {
	out := make([]try, len(up.servers))
	for i, a := range up.servers {
		out[i] = f.newTry(serverKey{up.netns, a})
	}
	return out
}

// newTry returns a try with the times that suit what is known of the resolver.
func (f *forwarder) newTry(k serverKey) try {
	f.mu.Lock()
	defer f.mu.Unlock()
	t := try{key: k, patience: patience, again: resendMin}
	if h := f.health[k]; h != nil {
		t.patience, t.silent = h.patience(), h.silent > 0
		t.again = min(max(3*h.srtt/2, resendMin), resendMax)
	}
	return t
}

// sending is [health.sending] for a resolver. It also returns when the resolver last answered.
func (f *forwarder) sending(k serverKey, now time.Time) (surplus bool, heard time.Time) {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.healthOf(k)
	return h.sending(now), h.heard
}

// heard notes that a resolver answered.
func (f *forwarder) heard(k serverKey, took time.Duration) {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.healthOf(k)
	h.heard, h.silent, h.failed, h.err, h.unanswered = time.Now(), 0, 0, nil, time.Time{}
	if h.srtt == 0 {
		h.srtt = took
	} else {
		h.srtt += (took - h.srtt) / 8 // RFC 6298 section 2's gain
	}
}

// unheard notes who was waited for in vain. One that answered another question
// meanwhile is only slow to find this answer, and questions at the same time are one
// occasion.
func (f *forwarder) unheard(tries []try) {
	now := time.Now()
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, t := range tries {
		if t.running == 0 || now.Sub(t.asked) < t.patience {
			continue
		}
		if h := f.healthOf(t.key); h.heard.Before(t.asked) && h.missed.Before(t.asked) {
			h.silent++
			h.missed = now
		}
	}
}

// linger lets one question at a time go on whose answer is not needed any more: so it is
// seen that a resolver is back which takes longer than it is waited for.
func (f *forwarder) linger(k serverKey, begin bool) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	h := f.healthOf(k)
	ok := !begin || !h.late
	if ok {
		h.late = begin
	}
	return ok
}

// healthOf returns what is known of a resolver. f.mu is held.
func (f *forwarder) healthOf(k serverKey) *health {
	h := f.health[k]
	if h == nil {
		if len(f.health) > 4096 { // tasks come and go with resolvers of their own
			clear(f.health)
		}
		h = &health{}
		f.health[k] = h
	}
	return h
}
