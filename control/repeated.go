package control

import (
	"context"
	"net/http"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/peer"
)

// keptCreations is how many creations a manager remembers. A call is repeated within a minute or so.
const keptCreations = 1024

// creations are the results of the latest creations in the log. They let a leader answer a repeated call
// whose object was removed in the meantime, which would otherwise be created again. They are no part of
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
