package control

import (
	"context"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
)

func wireEvents(events []state.Event) (out []*shoalv1.Event) {
	for _, e := range events {
		out = append(out, &shoalv1.Event{Type: e.Type, Action: e.Action, Id: e.ID, Name: e.Name, Attributes: e.Attributes, Cause: api.Cause(e.Cause)})
	}
	return out
}

// Events streams what happens, until the client has enough or another manager leads. Every manager remembers the
// events of what it has applied since its start.
func (s *service) Events(ctx context.Context, req *connect.Request[shoalv1.EventsRequest], stream *connect.ServerStream[shoalv1.Event]) error {
	term, err := s.h.Term()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(term, cancel)()
	if err = s.m.fsm.events.Stream(ctx, req.Msg, stream.Send); err != nil && term.Err() != nil {
		return leader.NotLeader()
	}
	return err
}
