package services

import (
	"testing"
	"time"

	"github.com/shoalnet/shoal/spec"
)

func TestRebalanceWaitsForSteadyNodes(t *testing.T) {
	var a arrivals
	at := func(seconds int64) time.Time { return time.Unix(seconds, 0) }
	var version uint64
	note := func(seconds int64, home string) {
		a.note([]spec.Node{{ID: "server", Status: spec.NodeReady, Availability: spec.AvailabilityActive},
			{ID: "home", Version: version, Status: home, Availability: spec.AvailabilityActive}}, at(seconds))
	}
	want := func(seconds int64, due bool) {
		t.Helper()
		if got := a.due(at(seconds)); got != due {
			t.Errorf("at %d s: due %v", seconds, got)
		} else if got {
			a.open = false
		}
	}
	note(0, spec.NodeReady)
	want(10, true) // a new leader
	note(20, spec.NodeDown)
	want(40, false)
	note(50, spec.NodeReady)
	note(55, spec.NodeDown)
	note(58, spec.NodeReady)
	want(67, false)
	note(67, spec.NodeReady)
	want(68, true)
	want(100, false)
	version++ // it was down for less than the time between two looks
	note(110, spec.NodeReady)
	want(119, false)
	want(120, true)
}
