package distance

import (
	"testing"
	"time"
)

func TestGauge(t *testing.T) {
	const usual = 225 * time.Millisecond
	var g Gauge
	answer := func(n int, trip time.Duration) {
		for range n {
			g.Answered(trip, 0)
		}
	}
	want := func(what string, far bool, timeout time.Duration, misses int) {
		t.Helper()
		if g.Far() != far || g.Timeout(usual) != timeout || g.Misses(2) != misses {
			t.Errorf("%s: far %v, timeout %s, %d misses; want %v, %s, %d", what, g.Far(), g.Timeout(usual), g.Misses(2), far, timeout, misses)
		}
	}
	want("not measured", true, 600*time.Millisecond, 6)
	answer(1, time.Millisecond)
	want("a LAN", false, usual, 2)
	g.Answered(time.Minute, 1)
	want("one late answer, and one loss", false, usual, 2)
	answer(7, time.Millisecond)
	g.Answered(time.Millisecond, 1)
	want("a second loss", false, usual, 4)
	answer(lossWindow, time.Millisecond)
	want("the losses have ended", false, usual, 2)
	answer(4, 200*time.Millisecond)
	want("another way", true, 400*time.Millisecond, 6)
	for range 1000 {
		g.Answered(time.Hour, 1000)
	}
	want("a hopeless way", true, 2*longest, mostMisses)
}

func TestLossIsNoDistance(t *testing.T) {
	const trip, late = 200 * time.Millisecond, 700 * time.Millisecond
	var g Gauge
	for range 7 {
		g.AnsweredAny(trip, 0)
	}
	for range 7 {
		g.AnsweredAny(trip, 0)
		g.AnsweredAny(late, 1)
	}
	if g.RoundTrip() != trip {
		t.Errorf("every other ping is lost, and the round trip is %s", g.RoundTrip())
	}
	for range 4 {
		g.AnsweredAny(late, 1)
	}
	if g.RoundTrip() != late {
		t.Errorf("all answers are late, and the round trip is %s", g.RoundTrip())
	}
}
