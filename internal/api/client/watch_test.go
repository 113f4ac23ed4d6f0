package client

import (
	"context"
	"errors"
	"testing"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// Watch tells at each change of the tasks asked for, as a leader does that knows it.
func (a *watchedAgent) Watch(ctx context.Context, req *shoalv1.WatchRequest, stream rpc.ServerStream[shoalv1.WatchResponse]) error {
	if !a.knows {
		return a.fakeAgent.Watch(ctx, req, stream)
	}
	for sent := ""; ; {
		resp, err := a.ListTasks(ctx, &shoalv1.ListTasksRequest{Refs: req.Tasks})
		now := &shoalv1.WatchResponse{}
		if err == nil {
			now.Tasks = resp.Tasks
		}
		if s := now.String() + "."; s != sent {
			if err := stream.Send(now); err != nil {
				return err
			}
			sent = s
		}
		if !sleep.For(ctx, 2*time.Millisecond) {
			return ctx.Err()
		}
	}
}

// TestWatcher: it tells how things are and become, over the end of an agent, and of
// a leader that refuses the watch.
func TestWatcher(t *testing.T) {
	for _, knows := range []bool{true, false} {
		f := newFakeAgentAs(t, func(a *fakeAgent) rpc.ControlHandler { return &watchedAgent{a, knows} })
		f.put("t1", "", spec.TaskStarting)
		w := New(f.socket).Watch(&shoalv1.WatchRequest{Tasks: []string{"t1"}})
		ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
		away := 0
		until := func(want string) {
			t.Helper()
			for {
				now, err := w.Next(ctx)
				if IsRetryable(err) {
					away++
					sleep.For(ctx, 10*time.Millisecond)
					continue
				}
				if err != nil {
					t.Fatalf("knows %t: %v, want %q", knows, err, want)
				}
				is := ""
				if len(now.Tasks) == 1 {
					is = now.Tasks[0].Status.State
				}
				if is == want {
					return
				}
			}
		}
		until("starting")
		f.put("t1", "", spec.TaskRunning)
		until("running")
		f.stop()
		f.start()
		f.do(func() { delete(f.tasks, "t1") })
		until("")
		if knows && away == 0 {
			t.Error("the end of a stream was not told")
		}
		cancel()
		if now, err := w.Next(ctx); !errors.Is(err, context.Canceled) || now == nil {
			t.Errorf("knows %t, after the end: %v, %v", knows, now, err)
		}
		w.Close()
	}
}

// leavingAgent is a fakeAgent whose leader answers a watch once, and ends the stream.
type leavingAgent struct{ *fakeAgent }

func (leavingAgent) Watch(_ context.Context, _ *shoalv1.WatchRequest, stream rpc.ServerStream[shoalv1.WatchResponse]) error {
	return stream.Send(&shoalv1.WatchResponse{Tasks: []*shoalv1.Task{{Id: "t1"}}})
}

// TestWatcherTellsTheLastAnswer has a caller that comes to read when the stream has already ended.
func TestWatcherTellsTheLastAnswer(t *testing.T) {
	f := newFakeAgentAs(t, func(a *fakeAgent) rpc.ControlHandler { return leavingAgent{a} })
	c := New(f.socket)
	for range 20 {
		w := c.Watch(&shoalv1.WatchRequest{Tasks: []string{"t1"}})
		w.open(t.Context())
		for len(w.told) == 0 {
			time.Sleep(time.Millisecond)
		}
		if now, err := w.Next(t.Context()); err != nil || len(now.GetTasks()) != 1 {
			t.Fatalf("got %v, %v; want the answer", now, err)
		}
		var err error
		for err == nil {
			_, err = w.Next(t.Context())
		}
		if !IsRetryable(err) {
			t.Fatalf("got %v; want the end of the stream", err)
		}
		w.Close()
	}
}

// TestWatcherTellsTheEndOfAnEarlierContext: a stream ends with the context of the call that has opened it.
func TestWatcherTellsTheEndOfAnEarlierContext(t *testing.T) {
	f := newFakeAgentAs(t, func(a *fakeAgent) rpc.ControlHandler { return &watchedAgent{a, true} })
	f.put("t1", "", spec.TaskRunning)
	c := New(f.socket)
	for range 20 {
		w := c.Watch(&shoalv1.WatchRequest{Tasks: []string{"t1"}})
		ctx, cancel := context.WithCancel(t.Context())
		_, err := w.Next(ctx)
		if cancel(); err != nil {
			t.Fatal(err)
		}
		select {
		case m := <-w.told:
			if m.err == nil {
				t.Fatalf("got %v; want the end of the stream", m.resp)
			}
		case <-time.After(20 * time.Second):
			t.Fatal("the end of the stream was not told")
		}
		w.Close()
	}
}

// watchedAgent is a fakeAgent whose leader accepts a watch if knows is set.
type watchedAgent struct {
	*fakeAgent
	knows bool
}
