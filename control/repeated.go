package control

import (
	"context"
	"errors"
	"net/http"

	"connectrpc.com/connect"
	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shoalnet/shoal/control/internal/once"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/peer"
)

// callOf returns the call with an ID that a context belongs to, or nil.
func callOf(ctx context.Context) *once.Call {
	if a := actOf(ctx); a != nil {
		return a.once
	}
	return nil
}

// firstResult returns the result of an earlier try of a call. A handler needs it if it looks at the state before it
// proposes, because the state has changed since that try. Otherwise Propose returns the same.
func firstResult(ctx context.Context) (r state.Result, repeated bool) {
	if c := callOf(ctx); c.Repeats() {
		return *c.First, true
	}
	return state.Result{}, false
}

// errorOf returns a result's error for the API.
func errorOf(r state.Result) error {
	switch {
	case r.Err == nil:
		return nil
	case errors.Is(r.Err, state.ErrAnswerGone):
		err := connect.NewError(connect.CodeDataLoss, r.Err)
		err.Meta().Set(peer.UnknownHeader, "1")
		return err
	}
	return rpcError(r.Err)
}

// noting returns a command whose result has a text as its Note. For a repeated call, that is the first try's text.
func noting(text string, c state.Command) state.Command {
	c.Request = &state.Request{Note: text}
	return c
}

// keptCreations is how many creations a manager remembers. A call is repeated within a minute or so.
const keptCreations = 1024

// creations are the results of the latest creations in the log. Below calls.OnceLevel, they let a leader answer a
// repeated call whose object was removed in the meantime, which would otherwise be created again. They are no part of
// the state, so a manager has none from before the snapshot that it started from.
type creations struct {
	results *lru.Cache[creation, state.Result]
}

// A creation identifies the calls that create one object.
type creation struct{ id, name string }

func newCreations() creations {
	results, _ := lru.New[creation, state.Result](keptCreations) // fails only for a size below 1
	return creations{results}
}

// creationOf returns what a command creates, if it is one that clients repeat.
func creationOf(c state.Command) (_ creation, ok bool) {
	switch {
	case c.CreateNetwork != nil:
		return creation{c.CreateNetwork.Network.ID, c.CreateNetwork.Network.Name}, true
	case c.CreateService != nil:
		return creation{c.CreateService.ID, c.CreateService.Spec.Name}, true
	case c.CreateTask != nil:
		return creation{c.CreateTask.ID, c.CreateTask.Name}, true
	case c.ChangeAddress != nil && c.ChangeAddress.Create != nil:
		return creation{c.ChangeAddress.Create.ID, c.ChangeAddress.Create.Name}, true
	case c.CreateBlob != nil:
		return creation{c.CreateBlob.Blob.ID, c.CreateBlob.Blob.Name}, true
	}
	return creation{}, false
}

// note remembers the result of a command, if it has created an object.
func (cs creations) note(c state.Command, r state.Result) {
	key, ok := creationOf(c)
	if !ok || r.Err != nil {
		return
	}
	if r.Blob != nil { // the content of a secret must not outlast the secret
		b := *r.Blob
		b.Data, r.Blob = nil, &b
	}
	cs.results.Add(key, r)
}

// createOnce proposes a creation, unless the call is a repetition and an earlier try has succeeded.
func (s *service) createOnce(ctx context.Context, h http.Header, c state.Command,
	propose func(context.Context, state.Command) (state.Result, error),
) (state.Result, error) {
	if key, ok := creationOf(c); ok && h.Get(peer.RepeatedHeader) != "" {
		if r, ok := s.m.fsm.created.results.Get(key); ok {
			return r, nil
		}
	}
	return propose(ctx, c)
}
