package onleader

import (
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/shoalnet/shoal/spec"
)

type counts = spec.CanaryCounts

func requests(failed, of uint64) counts { return counts{Requests: of, Errors: failed} }

func TestJudge(t *testing.T) {
	const half, full = 30 * time.Second, time.Minute
	const wait, up, back = "", spec.CanaryPromoted, spec.CanaryRolledBack
	for _, c := range []struct {
		name             string
		old, new         counts
		watched, unready time.Duration
		verdict, reason  string
	}{
		{"good, but early", requests(0, 9000), requests(0, 1000), half, 0, wait, ""},
		{"good", requests(0, 9000), requests(0, 1000), full, 0, up, "0 of 1000 requests failed with the new"},
		{"as bad as the old", requests(900, 9000), requests(108, 1000), full, 0, up, "(10.8%)"},
		{"better than the old", requests(9000, 9000), requests(500, 1000), full, 0, up, ""},
		{"one error is chance", requests(0, 900), requests(1, 100), full, 0, up, "1 of 100"},
		{"two are not", requests(0, 900), requests(2, 100), full, 0, back, "2 of 100"},
		{"but they don't end it early", requests(0, 900), requests(2, 100), half, 0, wait, ""},
		{"certain, but too small to matter", requests(0, 9e6), requests(100, 1e6), full, 0, up, ""},
		{"clearly bad", requests(0, 54), requests(6, 6), time.Second, 0, back, "6 of 6 requests failed"},
		{"worse than a bad one", requests(8500, 10000), requests(1000, 1000), full, 0, back, ""},
		{"refuses", counts{Connections: 90}, counts{Refused: 10}, half, 0, back, "10 of 10 connections were refused"},
		{"no traffic", counts{}, counts{}, full, 0, up, "too little traffic"},
		{"little traffic", requests(0, 27), requests(0, 3), full, 0, up, "too little traffic"},
		{"little traffic that fails", requests(0, 9), requests(1, 1), full, 0, back, "1 of 1"},
		{"none of much traffic", requests(0, 5000), counts{}, full, 0, back, "untested"},
		{"none of little traffic", requests(0, 9), counts{Connections: 90}, full, 0, wait, ""},
		{"none for long", requests(0, 9), counts{Connections: 90}, longest * full, 0, back, "untested"},
		{"answers nothing, like the old", requests(90, 90), requests(30, 30), full, 0, back, "no request well"},
		{"hangs behind a port", counts{Connections: 90, Answered: 9}, counts{Connections: 30, Unanswered: 9}, full, 0, back, "answered no connection"},
		{"hangs with all traffic", counts{}, counts{Connections: 30, Unanswered: 9}, full, 0, back, "answered no connection"},
		{"answers behind a port", counts{Connections: 90, Answered: 9}, counts{Connections: 30, Answered: 1, Unanswered: 1}, full, 0, up, ""},
		{"only listens, like the old", counts{Connections: 90, Unanswered: 9}, counts{Connections: 30, Unanswered: 9}, full, 0, up, ""},
		{"no connection yet", counts{Connections: 9, Answered: 9}, counts{}, full, 0, wait, ""},
		{"no connection for long", counts{Connections: 9, Answered: 9}, counts{}, longest * full, 0, back, "untested"},
		{"all traffic, good", counts{}, requests(5, 1000), full, 0, up, ""},
		{"all traffic, bad", counts{}, requests(500, 1000), half, 0, back, ""},
		{"one crash", counts{}, counts{Failures: 1}, half, 0, wait, ""},
		{"one crash, at the end", counts{}, counts{Failures: 1}, full, 0, back, "the last: exit 1"},
		{"one crash, and no restart", counts{}, counts{Failures: 1}, 0, 10 * time.Second, back, "failed replicas: 1"},
		{"crash loop", counts{}, counts{Failures: 3}, 0, 0, back, "failed replicas: 3"},
		{"both crash", counts{Failures: 12}, counts{Failures: 4}, full, 0, up, ""},
		{"starts slowly", counts{}, counts{}, 0, 90 * time.Second, wait, ""},
		{"never ready", counts{}, counts{}, 0, 2 * time.Minute, back, "not ready for 2m"},
	} {
		verdict, reason := Judge(Case{Auto: full, OldReplicas: 4, NewReplicas: 1, LastFailure: "exit 1",
			CanaryProgress: spec.CanaryProgress{Old: c.old, New: c.new, Watched: c.watched, Unready: c.unready}})
		if verdict != c.verdict || !strings.Contains(reason, c.reason) {
			t.Errorf("%s: %q because %q, want %q with %q", c.name, verdict, reason, c.verdict, c.reason)
		}
	}
}

// TestWaitingRequests: requests whose clients never give up count as failed at the end.
func TestWaitingRequests(t *testing.T) {
	for _, c := range []struct {
		old, new uint64
		want     string
	}{{0, 50, spec.CanaryRolledBack}, {450, 50, spec.CanaryPromoted}} {
		verdict, reason := Judge(Case{Auto: time.Minute, OldWaiting: c.old, NewWaiting: c.new, CanaryProgress: spec.CanaryProgress{
			Watched: time.Minute, Old: spec.CanaryCounts{Requests: 450}, New: spec.CanaryCounts{Requests: 50},
		}})
		if verdict != c.want {
			t.Errorf("%+v: %s: %s", c, verdict, reason)
		}
	}
}

// TestChance compares with the definition of Fisher's test, in exact binomial coefficients.
func TestChance(t *testing.T) {
	choose := func(n, k uint64) float64 {
		out := 1.0
		for i := range k {
			out = out * float64(int64(n-i)) / float64(i+1)
		}
		return out
	}
	if got := chance(rate{1, 4}, rate{3, 4}); math.Abs(got-17.0/70) > 1e-9 { // the lady tasting tea
		t.Errorf("3 of 4 against 1 of 4: %v", got)
	}
	rapid.Check(t, func(t *rapid.T) {
		draw := func() rate {
			total := rapid.Uint64Range(1, 200).Draw(t, "total")
			return rate{rapid.Uint64Range(0, total).Draw(t, "errors"), total}
		}
		old, new := draw(), draw()
		all, bad, want := old.total+new.total, old.errors+new.errors, 0.0
		for k := new.errors; k <= min(bad, new.total); k++ {
			want += choose(bad, k) * choose(all-bad, new.total-k) / choose(all, new.total)
		}
		if got := chance(old, new); new.ratio() > old.ratio() && math.Abs(got-want) > 1e-6*want {
			t.Fatalf("%v against %v: %v, want %v", new, old, got, want)
		}
	})
}

// TestWrongVerdicts runs canaries of 10% for a minute at 50 requests a second, with a look each second.
func TestWrongVerdicts(t *testing.T) {
	const runs = 400
	random := rand.New(rand.NewPCG(1, 2))
	rolledBack := func(oldRate, newRate float64) (n int) {
		for range runs {
			c, verdict := Case{Auto: time.Minute, OldReplicas: 3, NewReplicas: 1}, ""
			for verdict == "" {
				for i := range 50 {
					of, rate := &c.Old, oldRate
					if i < 5 {
						of, rate = &c.New, newRate
					}
					if of.Requests++; random.Float64() < rate {
						of.Errors++
					}
				}
				c.Watched += time.Second
				verdict, _ = Judge(c)
			}
			if verdict == spec.CanaryRolledBack {
				n++
			}
		}
		return n
	}
	for _, rate := range []float64{0.001, 0.01, 0.2} {
		if n := rolledBack(rate, rate); n > runs*3/100 {
			t.Errorf("%d of %d canaries were rolled back that fail as often as the old version (%v)", n, runs, rate)
		}
	}
	for _, rates := range [][2]float64{{0, 0.03}, {0.01, 0.06}, {0.2, 0.35}} {
		if n := rolledBack(rates[0], rates[1]); n < runs*97/100 {
			t.Errorf("only %d of %d canaries were rolled back with the error rates %v", n, runs, rates)
		}
	}
}

// TestJudgeAnyCounts: no count that a node may report keeps the judge from a verdict.
func TestJudgeAnyCounts(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := Case{Auto: time.Minute}
		c.Watched, c.Old, c.New = longest*c.Auto, rapid.Make[counts]().Draw(t, "old"), rapid.Make[counts]().Draw(t, "new")
		c.New.Failures = 0
		if verdict, reason := Judge(c); verdict == "" || reason == "" {
			t.Fatalf("%q because %q", verdict, reason)
		}
	})
}

func TestTally(t *testing.T) {
	var tally Tally
	for _, step := range []struct {
		name, node  string
		total, want counts
	}{
		{"the first total", "n1", requests(10, 100), counts{}},
		{"growth", "n1", requests(11, 105), requests(1, 5)},
		{"another node's first", "n2", counts{}, counts{}},
		{"its growth", "n2", counts{Connections: 3, Refused: 1}, counts{Connections: 3, Refused: 1}},
		{"unreadable", "n1", counts{}, counts{}},
		{"readable again", "n1", requests(11, 107), requests(0, 2)},
		{"begun again", "n1", requests(1, 4), requests(1, 4)},
	} {
		tally.Add(step.node, map[string]counts{"task": step.total})
		if got := tally.Take()["task"]; got != step.want {
			t.Errorf("%s: %+v, want %+v", step.name, got, step.want)
		}
	}
}
