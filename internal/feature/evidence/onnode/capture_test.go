package onnode

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/evidence"
)

func TestCaptureShare(t *testing.T) {
	for name, tc := range map[string]struct {
		busy, traced bool
		priority     evidence.Priority
		least, most  float64
	}{
		"quiet":            {least: 0.99, most: 1},
		"busy":             {busy: true, least: 0.03, most: 0.055},
		"busy and failing": {busy: true, priority: evidence.HighPriority, least: 0.05, most: 0.065},
		"busy and traced":  {busy: true, traced: true, least: 0.99, most: 1},
	} {
		var p capture
		var ran time.Duration
		start := time.Unix(1e9, 0)
		for now := start; now.Sub(start) < time.Hour; now = now.Add(batch) {
			ran += p.advance(now, tc.busy && p.on())
			if on := p.wanted(now, tc.busy && p.on(), tc.traced, tc.priority); on != p.on() {
				p.turn(now, on)
			}
		}
		if got := ran.Hours(); got < tc.least || got > tc.most {
			t.Errorf("%s: the capture has run for %.3f of the time, want %g to %g", name, got, tc.least, tc.most)
		}
	}
}

// TestCaptureSchedule lists the seconds at which a node turns its capture on (+) and off (-). The node is busy from
// second 20 on, and its priority applies from second 30 on.
func TestCaptureSchedule(t *testing.T) {
	for _, tc := range []struct {
		name      string
		priority  evidence.Priority
		busyUntil int
		want      string
	}{
		{"a busy node backs off, and then samples", evidence.NoPriority, 200,
			"+0 -20 +23 -23.5 +29.5 -30 +42 -42.5 +66.5 -67 +115 -117.5 +165.5 -168"},
		{"a quiet node captures again", evidence.NoPriority, 40,
			"+0 -20 +23 -23.5 +29.5 -30 +42"},
		{"a low priority has a small budget", evidence.LowPriority, 200,
			"+0 -20 +23 -23.5 +29.5 -37.5 +49.5 -50 +74 -75.5 +123.5 -126 +174 -176.5"},
		{"a high priority has a large one", evidence.HighPriority, 200,
			"+0 -20 +23 -23.5 +29.5 -71.5 +83.5 -84.5 +108.5 -110 +158 -161"},
	} {
		var p capture
		var got []string
		for tick := range 400 {
			second := float64(tick) / 2
			now := time.Unix(1e9, 0).Add(time.Duration(tick) * time.Second / 2)
			busy := p.on() && second >= 20 && second < float64(tc.busyUntil)
			priority := tc.priority
			if second < 30 {
				priority = evidence.NoPriority
			}
			p.advance(now, busy)
			if on := p.wanted(now, busy, false, priority); on != p.on() {
				p.turn(now, on)
				got = append(got, fmt.Sprint(map[bool]string{true: "+", false: "-"}[on], second))
			}
		}
		if got := strings.Join(got, " "); got != tc.want {
			t.Errorf("%s:\n got %q\nwant %q", tc.name, got, tc.want)
		}
	}
}
