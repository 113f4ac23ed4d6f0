package leader

import (
	"context"
	"errors"
	"net/http"
	"time"

	lru "github.com/hashicorp/golang-lru/v2"

	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
)

// keptCreations is how many creations a manager remembers. A call is repeated within a minute or so.
const keptCreations = 1024

// Creations are the results of the latest creations in the log. Below calls.OnceLevel, they let a leader answer a
// repeated call whose object was removed in the meantime, which would otherwise be created again. They are no part of
// the state, so a manager has none from before the snapshot that it started from.
type Creations struct {
	results *lru.Cache[creation, state.Result]
}

// A creation identifies the calls that create one object.
type creation struct{ id, name string }

// NewCreations returns an empty memory.
func NewCreations() Creations {
	results, _ := lru.New[creation, state.Result](keptCreations) // fails only for a size below 1
	return Creations{results}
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

// Note remembers the result of a command, if it has created an object.
func (cs Creations) Note(c state.Command, r state.Result) {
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

// CreateOnce proposes a creation, unless the call is a repetition and an earlier try has succeeded.
func (h *Host) CreateOnce(ctx context.Context, header http.Header, c state.Command,
	propose func(context.Context, state.Command) (state.Result, error),
) (state.Result, error) {
	if key, ok := creationOf(c); ok && header.Get(peer.RepeatedHeader) != "" {
		if r, ok := h.Created.results.Get(key); ok {
			return r, nil
		}
	}
	return propose(ctx, c)
}

// UnlessMade is the error of a creation, unless an earlier try of the same call has
// made what it asks for: its answer was lost, or the leader with it.
func (h *Host) UnlessMade(err error, made func(*state.State) bool) error {
	if !errors.Is(err, state.ErrExists) {
		return err
	}
	was := false
	h.Read(func(st *state.State) { was = made(st) })
	if was {
		return nil
	}
	return err
}

// NameTimeout bounds the wait for a name whose last owner is on its way out: it
// drains for 2 s and has 10 s to end, by default.
const NameTimeout = 20 * time.Second

// ProposeWhenFree proposes again while what is asked for is still in the hands
// of something that is being removed: "svc rm web; svc create --name web" is
// what people type.
func (h *Host) ProposeWhenFree(ctx context.Context, cmd state.Command) (state.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, NameTimeout)
	defer cancel()
	for {
		changed := h.Changed()
		res, err := h.Propose(ctx, cmd)
		if !errors.Is(err, state.ErrEnding) {
			return res, err
		}
		select {
		case <-ctx.Done():
			return res, err
		case <-changed:
		}
	}
}
