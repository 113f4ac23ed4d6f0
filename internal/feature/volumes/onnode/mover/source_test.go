package mover

import (
	"context"
	"errors"
	"io"
	"testing"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/runtime/volume"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// caller sends one request, and counts the answers.
type caller struct {
	req     *shoalv1.VolumeReadRequest
	answers int
}

func (c *caller) Receive() (req *shoalv1.VolumeReadRequest, err error) {
	if req, c.req = c.req, nil; req == nil {
		err = io.EOF
	}
	return req, err
}

func (c *caller) Send(*shoalv1.VolumeReadResponse) error { c.answers++; return nil }

func TestOnlyTheTargetReads(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		store := &volume.Store{Dir: t.TempDir()}
		_, _, err1 := store.Create("pg", nil, "")
		_, _, err2 := store.Create("other", nil, "")
		if err := errors.Join(err1, err2); err != nil {
			t.Fatal(err)
		}
		nobody := func(context.Context, string, bool) ([]string, error) { return nil, nil }
		m := New(Config{Node: "source", Store: store, Users: nobody, Checkpoint: func() {}})
		for i, c := range []struct {
			phase, node, move, name string
			final, may              bool
		}{
			{spec.MoveCopying, "target", "m", "pg", false, true},
			{spec.MoveCopying, "third", "m", "pg", false, false},
			{spec.MoveCopying, "target", "m2", "pg", false, false},
			{spec.MoveCopying, "target", "m", "other", false, false},
			{spec.MoveStopping, "target", "m", "pg", true, false},
			{spec.MoveStarting, "target", "m", "pg", false, false},
			{spec.MoveFinishing, "target", "m", "pg", true, true},
		} {
			m.moves = []*shoalv1.VolumeMove{{Id: "m", Volumes: []string{"pg"}, From: "source", To: "target", Phase: c.phase}}
			stream := &caller{req: &shoalv1.VolumeReadRequest{Node: c.node, Move: c.move, Name: c.name, Final: c.final}}
			err := m.Serve(t.Context(), stream)
			if refused := connect.CodeOf(err) == connect.CodePermissionDenied; refused == c.may || refused != (stream.answers == 0) {
				t.Errorf("case %d: %d answers: %v", i, stream.answers, err)
			}
			if fenced := store.MoveOf("pg") != ""; fenced != (c.final && c.may) {
				t.Errorf("case %d: fenced: %t", i, fenced)
			}
		}
		m.moves = nil
		if m.unmark([]string{"pg"}); store.MoveOf("pg") != "" {
			t.Error("the volume is still fenced after its move")
		}
	})
}
