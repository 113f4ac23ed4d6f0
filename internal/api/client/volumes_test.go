package client

import (
	"errors"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// TestDrainEnds gives a drain the managers' answers one by one. Only the last one may end it.
func TestDrainEnds(t *testing.T) {
	type answer = shoalv1.ListVolumesResponse
	say := func(outcome, phase string) *answer {
		a := &answer{}
		if outcome != "" {
			a.Drained = []*shoalv1.ListVolumesResponse_Drained{{Volume: "pg", Outcome: outcome, Message: "it " + outcome}}
		}
		if phase != "" {
			a.Moves = []*shoalv1.VolumeMove{{Id: "m", From: "n1", Volumes: []string{"pg"}, Phase: phase}}
		}
		return a
	}
	moves := say(spec.DrainMoves, "")
	for name, c := range map[string]struct {
		answers []*answer
		want    string
	}{
		"moved":          {[]*answer{moves, say("", spec.MoveFinishing), say("", spec.MoveRemoving), say("", spec.MoveDone)}, ""},
		"no room":        {[]*answer{say(spec.DrainStays, "")}, "it stays"},
		"failed":         {[]*answer{moves, say("", spec.MoveFailed), say(spec.DrainStays, spec.MoveFailed)}, "it stays"},
		"node went down": {[]*answer{moves, say(spec.DrainStops, spec.MoveFailed)}, "it stops"},
		"node was down":  {[]*answer{say(spec.DrainStops, "")}, ""},
		"chose empty":    {[]*answer{moves, say(spec.DrainLeaves, "")}, ""},
	} {
		d := &draining{node: "n1", show: func(*shoalv1.VolumeMove) {}, ended: map[string]bool{}, left: map[string]bool{}, busy: time.Now()}
		for i, a := range c.answers {
			done, err := d.look(a)
			if last := i == len(c.answers)-1; done != last || (err != nil) != (last && c.want != "") {
				t.Errorf("%s: after answer %d: done %t, %v", name, i, done, err)
			} else if err != nil && (!errors.Is(err, ErrGoesOn) || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%s: %v, want %q", name, err, c.want)
			}
		}
	}
}
