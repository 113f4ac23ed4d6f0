package life

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
)

// history is a verdict, and what the test has counted of its events.
type history struct {
	v      Verdict
	l      Limits
	now    time.Time
	silent int  // misses and hints since the last answer or join
	looks  bool // a loop of looks runs
	events []Event
}

func (h *history) take(e Event) Orders {
	var o Orders
	h.v, o = h.v.Take(e, h.now, h.l)
	h.events = append(h.events, e)
	return o
}

func randomLimits(r *rand.Rand) Limits {
	l := Limits{Suspect: 1 + r.IntN(4), Looks: r.IntN(5), OrphanAge: time.Duration(1+r.IntN(12)) * time.Second,
		Ring: r.IntN(2) == 0, Down: r.IntN(4) == 0, Lossy: r.IntN(4) == 0}
	l.Accuse, l.Held, l.Dead = l.Suspect+r.IntN(3), l.Suspect+r.IntN(4), l.Suspect+l.Looks+1+r.IntN(4)
	return l
}

// randomEvent returns an event that can happen next. Misses and looks are the most frequent, as in an outage.
func (h *history) randomEvent(r *rand.Rand) Event {
	for {
		e := Event(r.IntN(int(LeaveRing) + 1))
		if r.IntN(3) > 0 {
			e = []Event{Miss, Miss, Miss, Seen, Unseen, Condemn, Assign, Pardon}[r.IntN(8)]
		}
		switch e {
		case Seen, Unseen, Unsure:
			if h.looks {
				return e
			}
		case Hint, LeaveRing:
			if h.l.Ring {
				return e
			}
		case Join, Update, Move, Condemn:
			if !h.l.Ring {
				return e
			}
		default:
			return e
		}
	}
}

// step takes an event, and returns the first rule that the verdict breaks.
func (h *history) step(e Event) string {
	was := h.v
	h.l.Ring = e == EnterRing || h.l.Ring && e != LeaveRing
	o := h.take(e)
	v, s := h.v, h.v.State()
	switch e {
	case Answer, Join:
		h.silent = 0
	case Miss, Hint:
		h.silent++
	}
	again, _ := was.Take(e, h.now, h.l)
	worse := was.Liveness() == spec.PeerAlive && v.Liveness() != spec.PeerAlive && s != Gone
	died := was.Reachable() && !v.Reachable() && s != Gone
	looked := e == Seen || e == Unseen || e == Unsure
	for _, rule := range []struct {
		name   string
		broken bool
	}{
		{"the same event gives the same verdict", again != v},
		{"a node that answers is alive", e == Answer && s != Gone && v.Liveness() != spec.PeerAlive},
		{"hearsay doesn't make a node suspect that answers", worse && was.State() != Joined && e != Miss && e != Move},
		{"a node is silent only after enough misses", worse && e == Miss && h.silent < h.l.Suspect},
		{"a node dies only after enough misses", died && was.State() != Orphaned && h.silent < h.l.Suspect},
		{"only a miss, memberlist or a look ends a life", died && e != Miss && e != Condemn && !looked},
		{"a machine that answers isn't dead", died && s == Dead && v.unseen < h.l.Looks},
		{"a node is away only when its time is over", died && s == Away && !h.now.After(was.until)},
		{"only the node itself comes back to life", was.State() != Gone && was.Liveness() != spec.PeerAlive && v.Liveness() == spec.PeerAlive &&
			e != Answer && e != Join && e != Update && e != EnterRing},
		{"a node has vanished only while it is suspect, and its machine misses looks", v.Vanished() && (v.Liveness() != spec.PeerSuspect || e == Seen)},
		{"one loop looks at a machine", o.Look && h.looks},
		{"somebody looks at the machine of a node without an agent", (s == Orphaned || s == Away) && !v.Looking()},
		{"nobody looks without a way to", v.Looking() && h.l.Looks == 0},
		{"only a miss leads to a hint or an accusation", (o.Hint || o.Accuse) && e != Miss},
		{"a ring has no memberlist", h.l.Ring && (o.Accuse || o.Refute || s.Overruled())},
	} {
		if rule.broken {
			return fmt.Sprintf("%s, but %s became %s", rule.name, was.State(), s)
		}
	}
	h.looks = o.Look || h.looks && (!looked || v.Looking())
	if h.looks != v.Looking() {
		return "the verdict is wrong about the loop of looks"
	}
	return ""
}

// fallSilent returns the state in which a node ends whose agent says nothing any more.
func (h history) fallSilent(machine Event) State {
	h.events = nil
	for range 100 {
		h.now = h.now.Add(250 * time.Millisecond)
		if h.take(Miss).Accuse {
			h.take(Condemn)
		}
		if h.v.Looking() {
			h.take(machine)
		}
	}
	return h.v.State()
}

// TestRandomHistories checks the rules after each event, and that each history can still end in a death.
func TestRandomHistories(t *testing.T) {
	seed, reached := seedtest.Get(t, 1), map[State]bool{}
	for run := range uint64(3000) {
		r := rand.New(rand.NewPCG(seed, run))
		h := history{l: randomLimits(r), now: time.Unix(1e9, 0)}
		h.v = New(h.now)
		for range r.IntN(120) {
			h.now = h.now.Add(time.Duration(r.IntN(2000)) * time.Millisecond)
			if broken := h.step(h.randomEvent(r)); broken != "" {
				t.Fatalf("run %d: %s\nlimits %+v\nevents %v", run, broken, h.l, h.events)
			}
			reached[h.v.State()] = true
		}
		if h.v.State() == Gone {
			continue
		}
		if end := h.fallSilent(Unseen); end != Dead {
			t.Fatalf("run %d: a silent machine stays %s\nlimits %+v\nevents %v", run, end, h.l, h.events)
		}
		h.take(Answer)
		if h.v.Looking() {
			h.take(Seen)
		}
		want := Away
		if h.l.Looks == 0 {
			want = Dead
		}
		if end := h.fallSilent(Seen); end != want {
			t.Fatalf("run %d: a machine without an agent is %s, want %s\nlimits %+v\nevents %v", run, end, want, h.l, h.events)
		}
	}
	for s := range Gone + 1 {
		if !reached[s] {
			t.Errorf("no history has reached the state %s", s)
		}
	}
}
