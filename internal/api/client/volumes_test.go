package client

import (
	"errors"
	"slices"
	"strings"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// TestDrainEnds gives a drain the managers' answers, one each minute. Only the last one may end it.
func TestDrainEnds(t *testing.T) {
	type answer = shoalv1.ListVolumesResponse
	say := func(text, phase string) *answer {
		a := &answer{}
		if text != "" {
			a.Queued = []*shoalv1.ListVolumesResponse_Queued{{Service: "db", WaitsFor: text, Stalled: text == "stays", PatienceMs: 90_000}}
		}
		if phase != "" {
			a.Moves = []*shoalv1.VolumeMove{{Id: "m", From: "n1", Volumes: []string{"pg"}, Phase: phase}}
		}
		return a
	}
	moves, stays := say("moves", ""), say("stays", "")
	for name, c := range map[string]struct {
		answers []*answer
		want    string
	}{
		"empty":           {[]*answer{say("", "")}, ""},
		"moved":           {[]*answer{moves, say("", spec.MoveFinishing), say("", spec.MoveRemoving), say("", spec.MoveDone)}, ""},
		"no room":         {[]*answer{stays, stays}, "stays"},
		"room is found":   {[]*answer{stays, moves, stays, say("", "")}, ""},
		"the move failed": {[]*answer{moves, say("stays", spec.MoveCopying), say("stays", spec.MoveFailed), stays}, "stays"},
		"nothing changes": {slices.Repeat([]*answer{moves}, 13), "nothing has changed for 12m0s: moves"},
	} {
		d := &draining{node: "n1", showMove: func(*shoalv1.VolumeMove) {}, showLine: func(string) {}, ended: map[string]bool{}, lines: map[string]string{}}
		for i, a := range c.answers {
			done, err := d.look(a, time.Unix(int64(60*(i+1)), 0))
			if last := i == len(c.answers)-1; done != last || (err != nil) != (last && c.want != "") {
				t.Errorf("%s: after answer %d: done %t, %v", name, i, done, err)
			} else if err != nil && (!errors.Is(err, ErrGoesOn) || !strings.Contains(err.Error(), c.want)) {
				t.Errorf("%s: %v, want %q", name, err, c.want)
			}
		}
	}
}
