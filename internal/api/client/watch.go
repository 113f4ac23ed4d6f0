package client

import (
	"context"
	"errors"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// watchTick is how often [Watcher.Next] returns although it was told nothing new: who
	// waits has bounds of its own to look at.
	watchTick = 500 * time.Millisecond
	// watchSilence is without a word from the leader, who has one every second.
	watchSilence = 5 * time.Second
	// watchPoll is the pause between polls of a leader that has refused the watch.
	watchPoll = 50 * time.Millisecond
)

// Watcher reports changes of services with all of their tasks, of single tasks, and of the lists of volumes,
// addresses and nodes. Create it with [Client.Watch], and end it with Close. Only one goroutine can use it at a time.
type Watcher struct {
	c      *Client
	req    *shoalv1.WatchRequest
	last   *shoalv1.WatchResponse // nil: nothing was told yet
	heard  time.Time
	polls  bool
	told   chan watched // of the stream that is open; nil: none is
	cancel context.CancelFunc
	// bridges makes Next ask once when the stream breaks. That call waits for a new leader or agent.
	bridges bool
	outage  error // why last may be outdated; nil: the leader has answered since
}

type watched struct {
	resp *shoalv1.WatchResponse
	err  error
}

// Watch returns a Watcher. It sends no request yet.
func (c *Client) Watch(req *shoalv1.WatchRequest) *Watcher { return &Watcher{c: c, req: req} }

// Close ends the stream, if one is open.
func (w *Watcher) Close() {
	if w.cancel != nil {
		w.cancel()
		w.cancel, w.told = nil, nil
	}
}

// Next waits for a change, for half a second at most, and returns the current state.
// Removed services and tasks are missing from it. A list fails as its own call does.
// After an error for which [IsRetryable] returns true, call Next again. It repeats that error until the leader answers.
// When ctx ends, Next returns its error and the last state.
func (w *Watcher) Next(ctx context.Context) (*shoalv1.WatchResponse, error) {
	now, err := w.next(ctx)
	if err == nil || ctx.Err() == nil && IsRetryable(err) {
		w.outage = err
	}
	return now, err
}

func (w *Watcher) next(ctx context.Context) (*shoalv1.WatchResponse, error) {
	if w.polls {
		if w.last != nil && !sleep.For(ctx, watchPoll) {
			return w.last, ctx.Err()
		}
		return w.ask(ctx)
	}
	if w.told == nil {
		w.open(ctx)
	}
	var tick <-chan time.Time
	if w.last != nil {
		tick = time.After(watchTick)
	}
	silence := time.NewTimer(watchSilence - time.Since(w.heard))
	defer silence.Stop()
	select {
	case <-ctx.Done():
		return w.last, ctx.Err()
	case m := <-w.told:
		w.heard = time.Now()
		if m.err == nil {
			w.last = m.resp
			return w.last, nil
		}
		w.Close()
		if ctx.Err() != nil {
			return w.last, ctx.Err()
		}
		if IsRetryable(m.err) {
			if w.bridges && sleep.For(ctx, watchPoll) {
				return w.ask(ctx)
			}
			return w.last, m.err
		}
		// The leader refuses a watch of very many objects. A poll returns any other error again.
		w.polls = true
		return w.ask(ctx)
	case <-silence.C:
		w.Close()
		return w.ask(ctx)
	case <-tick:
		return w.last, w.outage
	}
}

// open begins a stream. What it brings is taken over as fast as it comes, the newest
// only: each message is all of it.
func (w *Watcher) open(ctx context.Context) {
	ctx, w.cancel = context.WithCancel(ctx)
	told := make(chan watched, 1)
	w.told, w.heard = told, time.Now()
	put := func(m watched) {
		select {
		case <-told:
		default:
		}
		told <- m // room: nobody else puts
	}
	go func() { // ends with ctx
		stream, err := w.c.Control.Watch(ctx, w.req)
		if err != nil {
			put(watched{err: w.c.Explain(err)})
			return
		}
		defer stream.Close()
		for stream.Receive() {
			put(watched{resp: stream.Msg()})
		}
		if err = stream.Err(); err == nil {
			err = connect.NewError(connect.CodeUnavailable, errors.New("the leader closed the stream"))
		}
		end := watched{err: w.c.Explain(err)}
		select {
		case told <- end: // after the last answer was taken
		case <-ctx.Done():
			put(end) // for a call of Next with another context
		}
	}()
}

// ask is a watch of one look.
func (w *Watcher) ask(ctx context.Context) (*shoalv1.WatchResponse, error) {
	now := &shoalv1.WatchResponse{}
	err := func() error {
		gone := func(err error) bool { return err != nil && connect.CodeOf(err) == connect.CodeNotFound }
		for _, ref := range w.req.Services {
			ss, err := w.c.Services(ctx, ref)
			if gone(err) {
				continue
			}
			if err != nil {
				return err
			}
			now.Services = append(now.Services, ss...)
			ts, err := w.c.Tasks(ctx, &shoalv1.ListTasksRequest{Service: ref, All: true})
			if err != nil && !gone(err) {
				return err
			}
			now.Tasks = append(now.Tasks, ts...)
		}
		for _, ref := range w.req.Tasks {
			ts, err := w.c.Tasks(ctx, &shoalv1.ListTasksRequest{Refs: []string{ref}, All: true})
			if err != nil && !gone(err) {
				return err
			}
			now.Tasks = append(now.Tasks, ts...)
		}
		return w.askLists(ctx, now)
	}()
	w.heard = time.Now()
	if err != nil {
		if ctx.Err() != nil {
			err = ctx.Err()
		}
		return w.last, err
	}
	w.last = now
	return now, nil
}

// askLists adds the lists that were asked for to an answer.
func (w *Watcher) askLists(ctx context.Context, now *shoalv1.WatchResponse) (err error) {
	if req := w.req.Volumes; req != nil {
		now.Volumes, err = w.c.Volumes(ctx, req)
	}
	if req := w.req.Addresses; req != nil && err == nil {
		now.Addresses = &shoalv1.ListAddressesResponse{}
		now.Addresses.Addresses, err = w.c.Addresses(ctx, req.Refs...)
	}
	if req := w.req.Nodes; req != nil && err == nil {
		now.Nodes = &shoalv1.ListNodesResponse{}
		now.Nodes.Nodes, _, err = w.c.Nodes(ctx, req.Refs...)
	}
	return err
}
