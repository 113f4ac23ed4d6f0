// Package incidents turns the problems of each moment into one message when an incident begins, and one when it ends.
package incidents

import (
	"cmp"
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/model/notice"
)

// A Problem is something that is wrong now.
type Problem struct {
	Key               string // stays the same while the problem lasts
	Title, Text, Hint string
	Subject           string        // the name of its service, or ""
	Hold              time.Duration // how long it must last to get a message
	Witness           string        // see notice.Incident
	// Worse is set for an aggravation of another problem. It gets a message, but its end doesn't.
	Worse bool

	// Root is set if the problem can cause others, as a dead node does.
	Root bool
	// Causes are the keys of the roots that certainly explain the problem.
	Causes []string
	// Apart is set if no other root explains the problem, even one that began at the same time.
	Apart bool
	// Changed is when a user last changed the problem's service. An earlier root doesn't explain what follows.
	Changed time.Time
}

// A Survey is all that is wrong at a moment.
type Survey struct {
	Problems []Problem       // the worst first; of those with one key the first counts
	Silent   map[string]bool // the names of the nodes that can't tell of their problems now
}

const (
	// calm is how long a problem must be gone to have ended. One that has returned before needs pauseFactor times its
	// longest pause, up to maxCalm.
	calm        = 45 * time.Second
	pauseFactor = 3
	maxCalm     = 30 * time.Minute
	// memory is how long an incident that has ended is remembered.
	memory = time.Hour
	// A problem is taken for the effect of a root if it began in the time around the root's beginning. That is a guess, so
	// it gets a message of its own if it outlasts guessTime.
	before, after = 30 * time.Second, 2 * time.Minute
	guessTime     = 15 * time.Minute
	// maxStep is the most that counts of the time between two surveys. Nobody has looked during a longer one.
	maxStep = 30 * time.Second
	// maxIncidents keeps the ledger below the size of a command. Further problems wait until others have ended.
	maxIncidents = 5000
)

// A Tracker follows problems over time. What was told is in the ledger, so a new Tracker can continue another's work.
// The zero value is ready.
type Tracker struct {
	seen map[string]*sighting // by key
	last time.Time
}

// sighting is what a Tracker has seen of a problem.
type sighting struct {
	first, last time.Time
	present     bool          // in the last survey
	lasted      float64       // without its pauses, as a share of its Hold, which may change
	pause       time.Duration // the longest
}

// Step takes a survey, and returns the ledger's next incidents and the messages to send. The caller stores both or
// neither: the next step then gives them again.
func (t *Tracker) Step(now time.Time, told []notice.Incident, s Survey) ([]notice.Incident, []notice.Message) {
	r := round{now: now, present: map[string]Problem{}, told: map[string]notice.Incident{}}
	for _, p := range s.Problems {
		if first, twice := r.present[p.Key]; twice {
			first.Hold = min(first.Hold, p.Hold)
			r.present[p.Key] = first
			continue
		}
		r.present[p.Key], r.order = p, append(r.order, p.Key)
	}
	for _, i := range told {
		r.told[i.Key] = i
	}
	t.observe(&r, s.Silent)
	var out []notice.Message
	if ended := r.end(); len(ended) > 0 {
		out = append(out, endMessage(ended))
	}
	if begun, effects := r.begin(); len(begun) > 0 {
		out = append(out, beginMessage(begun, effects))
	}
	next := make([]notice.Incident, 0, len(r.told))
	for _, i := range r.told {
		next = append(next, i)
	}
	slices.SortFunc(next, func(a, b notice.Incident) int { return cmp.Compare(a.Key, b.Key) })
	return next, out
}

// observe brings the sightings up to date.
func (t *Tracker) observe(r *round, silent map[string]bool) {
	if t.seen == nil {
		t.seen, t.last = map[string]*sighting{}, r.now
	}
	step := min(r.now.Sub(t.last), maxStep)
	t.last, r.seen = r.now, t.seen
	for key, i := range r.told {
		if t.seen[key] == nil && i.Ended == 0 { // another leader has seen it
			t.seen[key] = &sighting{first: time.UnixMilli(i.Began), last: r.now, present: true}
		}
	}
	for key := range r.present {
		if t.seen[key] == nil {
			t.seen[key] = &sighting{first: r.now, last: r.now}
		}
	}
	for key, s := range t.seen {
		p, present := r.present[key]
		open := r.isOpen(key)
		switch {
		case present && s.present:
			s.lasted, s.last = s.lasted+step.Seconds()/max(p.Hold, time.Second).Seconds(), r.now
		case present:
			s.pause, s.last = max(s.pause, r.now.Sub(s.last)), r.now
		case open && silent[r.told[key].Witness]:
			s.last = r.now
		case !open && r.now.Sub(s.last) >= calm:
			delete(t.seen, key)
		}
		s.present = present
	}
}
