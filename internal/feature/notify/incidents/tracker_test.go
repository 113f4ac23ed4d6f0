package incidents

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
	"unicode/utf8"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/internal/model/notice"
)

const tick = 2 * time.Second

// story plays surveys to a tracker.
type story struct {
	tracker Tracker
	now     time.Time
	told    []notice.Incident
	silent  map[string]bool
	sent    []notice.Message
}

func newStory() *story { return &story{now: time.Unix(1e9, 0)} }

// lasts plays a time in which some problems are there.
func (s *story) lasts(d time.Duration, present ...Problem) {
	for end := s.now.Add(d); s.now.Before(end); s.now = s.now.Add(tick) {
		var messages []notice.Message
		s.told, messages = s.tracker.Step(s.now, s.told, Survey{present, s.silent})
		s.sent = append(s.sent, messages...)
	}
}

func (s *story) newLeader() { s.tracker = Tracker{} }

// want takes the messages, and compares their titles.
func (s *story) want(t *testing.T, titles ...string) (text string) {
	t.Helper()
	var got []string
	for _, m := range s.sent {
		got, text = append(got, m.Title), text+m.Text
	}
	if !slices.Equal(got, titles) {
		t.Fatalf("got %q, want %q", got, titles)
	}
	s.sent = nil
	return text
}

func node(name string) Problem {
	return Problem{Key: "node/" + name, Title: name + " is down", Hint: "start it", Hold: 4 * time.Second, Root: true}
}

func service(name string, causes ...string) Problem {
	return Problem{Key: "service/" + name, Title: name + " fails", Subject: name, Hold: 20 * time.Second, Causes: causes}
}

func TestBeginAndEnd(t *testing.T) {
	s := newStory()
	s.lasts(18*time.Second, service("web"))
	s.lasts(time.Minute)
	s.want(t)
	s.lasts(3*time.Minute, service("web"))
	s.want(t, "web fails")
	s.newLeader()
	s.lasts(2*time.Minute, service("web"))
	s.lasts(10 * time.Second)
	s.newLeader()
	s.lasts(40 * time.Second)
	s.want(t)
	s.lasts(10 * time.Second)
	if text := s.want(t, "Resolved: web fails"); !strings.Contains(text, "It lasted 5 minutes") {
		t.Error(text)
	}
	s.lasts(2 * time.Hour)
	s.want(t)
	if len(s.told)+len(s.tracker.seen) > 0 {
		t.Errorf("left over: %v, %v", s.told, s.tracker.seen)
	}
}

func TestFlapping(t *testing.T) {
	for pause, want := range map[time.Duration]int{4 * time.Second: 2, 40 * time.Second: 2, 2 * time.Minute: 4, 10 * time.Minute: 4} {
		s := newStory()
		for range 20 {
			s.lasts(10*time.Second, node("a"))
			s.lasts(pause)
		}
		s.lasts(time.Hour)
		if len(s.sent) != want || s.sent[want-1].State != notice.Resolved {
			t.Errorf("pauses of %s: got %v, want %d messages", pause, s.sent, want)
		}
	}
}

func TestShortFailuresAddUp(t *testing.T) {
	s := newStory()
	for range 10 {
		s.lasts(8*time.Second, service("web"))
		s.lasts(8 * time.Second)
	}
	s.want(t, "web fails")
}

func TestADeadNodeTakesServicesAlong(t *testing.T) {
	s, all := newStory(), []Problem{node("a")}
	for i := range 30 {
		all = append(all, service(fmt.Sprint("db", i), "node/a"))
	}
	s.lasts(10*time.Second, service("early"))
	s.lasts(time.Minute, append(all, service("early"))...)
	if text := s.want(t, "a is down"); !strings.Contains(text, "db0, db1, ") || !strings.Contains(text, "and 21 more") {
		t.Error(text)
	}
	s.lasts(5*time.Minute, append(all, service("client"))...)
	s.newLeader()
	s.lasts(5*time.Minute, append(all, service("client"))...)
	s.lasts(time.Hour, all...)
	s.lasts(20*time.Second, all[1:]...)
	s.want(t)
	s.lasts(time.Hour)
	s.want(t, "Resolved: a is down")
}

func TestARootHidesNothingForLong(t *testing.T) {
	s, dead := newStory(), node("a")
	s.lasts(30*time.Second, dead)
	s.want(t, "a is down")
	job, deployed := service("job"), service("new")
	job.Apart, deployed.Changed = true, s.now
	s.lasts(30*time.Second, dead, job, deployed, service("other"), service("db", dead.Key))
	s.want(t, "job fails, and 1 more problem")
	s.lasts(16*time.Minute, dead, job, deployed, service("other"), service("db", dead.Key))
	s.want(t, "other fails")
	s.lasts(2*time.Minute, job, deployed, service("other"), service("db"))
	s.want(t, "Resolved: a is down", "db fails")
}

func TestADrainedNodeIsToldWithItsFirstEffect(t *testing.T) {
	s, drained := newStory(), node("a")
	drained.Hold = 15 * time.Minute
	s.lasts(5*time.Minute, drained)
	s.want(t)
	s.lasts(30*time.Second, drained, service("db", drained.Key))
	s.want(t, "a is down")
}

func TestAShorterHoldCountsFromNowOn(t *testing.T) {
	s, drained := newStory(), node("a")
	drained.Hold = 15 * time.Minute
	s.lasts(2*time.Minute, drained)
	s.lasts(tick, node("a")) // it is made active just before it is back
	s.lasts(time.Minute)
	s.want(t)
}

func TestASilentNodeEndsNothing(t *testing.T) {
	s := newStory()
	s.lasts(time.Minute, Problem{Key: "disk", Title: "full", Witness: "a"})
	s.silent = map[string]bool{"a": true}
	s.lasts(time.Hour)
	s.want(t, "full")
	s.silent = nil
	s.lasts(time.Minute)
	s.want(t, "Resolved: full")
}

func TestWorse(t *testing.T) {
	s, down := newStory(), service("web")
	down.Key, down.Worse = "service/web/down", true
	s.lasts(time.Minute, service("web"))
	s.lasts(time.Minute, service("web"), down)
	s.lasts(time.Hour, service("web"))
	s.lasts(time.Minute)
	s.want(t, "web fails", "web fails", "Resolved: web fails")
}

func TestMessagesAreBoundedText(t *testing.T) {
	s, long := newStory(), strings.Repeat("é\x1b[2J\r\n\u202e", 2000)
	var all []Problem
	for i := range 2 * maxIncidents {
		all = append(all, Problem{Key: fmt.Sprint(i), Title: fmt.Sprint(i)})
	}
	for i := range 10 {
		all[i].Title, all[i].Text, all[i].Hint = fmt.Sprint(i, long), long, long
	}
	s.lasts(2*tick, all...)
	if len(s.sent) != 1 || len(s.told) != maxIncidents {
		t.Fatalf("%d messages for %d incidents", len(s.sent), len(s.told))
	}
	text := s.sent[0].Title + s.sent[0].Text
	if len(text) > 3600 || !utf8.ValidString(text) || strings.ContainsAny(text, "\x1b\r\u202e") {
		t.Errorf("%d bytes: %q", len(text), text)
	}
}

// Whatever happens, a problem that stays is told, and each one that was told is resolved once.
func TestEveryIncidentEnds(t *testing.T) {
	possible := []Problem{node("a"), node("b"), service("db", "node/a"), service("web"), service("api", "node/a", "node/b")}
	rapid.Check(t, func(t *rapid.T) {
		s := newStory()
		some := rapid.SliceOfDistinct(rapid.SampledFrom(possible), func(p Problem) string { return p.Key })
		for range rapid.IntRange(0, 12).Draw(t, "phases") {
			if rapid.Bool().Draw(t, "new leader") {
				s.newLeader()
			}
			s.lasts(time.Duration(rapid.IntRange(2, 200).Draw(t, "seconds"))*time.Second, some.Draw(t, "problems")...)
		}
		balance := func(title string) (open int) {
			for _, m := range s.sent {
				open += strings.Count("\n"+m.Text, "\n"+title+".") - strings.Count(m.Text, "Resolved: "+title+".")
			}
			return open
		}
		s.lasts(maxCalm+time.Minute, service("web"))
		if open := balance("web fails"); open != 1 {
			t.Fatalf("web is open %d times: %v", open, s.sent)
		}
		s.lasts(maxCalm + time.Minute)
		for _, p := range possible {
			if open := balance(p.Title); open != 0 {
				t.Fatalf("%s is open %d times: %v", p.Key, open, s.sent)
			}
		}
	})
}
