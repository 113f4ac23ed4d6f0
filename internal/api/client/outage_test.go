package client

import (
	"errors"
	"testing"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
)

// A wait takes each state of an update for progress, so an old state would keep it from ending on a node that is cut off.
func TestWatcherShowsNoOldStateAsCurrent(t *testing.T) {
	told := make(chan watched, 1)
	w := &Watcher{req: &shoalv1.WatchRequest{}, told: told} // without cancel, Close keeps this stream
	state := watched{resp: &shoalv1.WatchResponse{}}
	outage := watched{err: connect.NewError(connect.CodeUnavailable, errors.New("no leader"))}
	for i, step := range []struct {
		message *watched // nil: the stream is silent
		away    bool
	}{{&state, false}, {&outage, true}, {nil, true}, {&state, false}, {nil, false}} {
		if step.message != nil {
			told <- *step.message
		}
		w.heard = time.Now()
		if _, err := w.Next(t.Context()); IsRetryable(err) != step.away || !step.away && err != nil {
			t.Errorf("step %d: got %v, want an outage: %t", i, err, step.away)
		}
	}
}
