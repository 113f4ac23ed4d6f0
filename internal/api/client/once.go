package client

import (
	"context"
	"crypto/rand"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/internal/model/calls"
	"github.com/shoalnet/shoal/internal/peer"
)

// All tries of a change have the same ID. The managers carry out the first that reaches them, and give the others its
// answer.

type onceKey struct{}

// oneChange returns a context in which calls with the same request are tries of one change. Its caller repeats them.
func oneChange(ctx context.Context) context.Context {
	return context.WithValue(ctx, onceKey{}, rand.Text())
}

// identify gives a request its ID. It reports whether that is the ID of oneChange.
func identify(ctx context.Context, req connect.AnyRequest) (callerRepeats bool) {
	id, callerRepeats := ctx.Value(onceKey{}).(string)
	if !callerRepeats {
		id = rand.Text()
	}
	req.Header().Set(peer.OnceHeader, id)
	return callerRepeats
}

// forgotten reports whether the managers may forget a change that was first sent at a time before another try arrives.
// It goes by the wall clock, because the other one stands still while a laptop sleeps.
func forgotten(sent time.Time) bool {
	return time.Since(sent.Round(0)) > calls.RememberedFor-2*patience
}
