package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/runner"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/model/logsearch"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Logs streams a task's output.
func (a *Server) Logs(ctx context.Context, r *shoalv1.LogsRequest, stream rpc.ServerStream[shoalv1.LogsResponse]) error {
	t, err := a.task(ctx, r.Task)
	if err != nil {
		return err
	}
	if t.Spec.Log.Driver == spec.LogNone {
		note := &shoalv1.LogsResponse{Note: "its log driver is none, so no output is kept", AtNs: time.Now().UnixNano()}
		return errors.Join(stream.Send(note), stream.Send(&shoalv1.LogsResponse{Ended: true}))
	}
	o := runtime.LogOptions{Follow: r.Follow, Tail: int(r.Tail), Since: unixNano(r.SinceNs), Until: unixNano(r.UntilNs)}
	if o.Tail < 0 {
		// Where a caller that is cut off before the first line goes on.
		now := time.Now()
		if err := stream.Send(&shoalv1.LogsResponse{Begin: true, AtNs: now.UnixNano()}); err != nil {
			return err
		}
		if o.Since.Before(now) { // the next run's output is read without a tail
			o.Since = now
		}
	}
	for wait := runner.ReadyInterval; ; {
		made := true
		for line, err := range a.cfg.Runtime.Logs(ctx, t.ID, o) {
			if err == nil {
				if line.Note == "" {
					o.Since, wait = line.Time.Add(1), runner.ReadyInterval
				}
				err = stream.Send(&shoalv1.LogsResponse{Stderr: line.Stderr, AtMs: line.Time.UnixMilli(), AtNs: line.Time.UnixNano(), Line: line.Line, Note: line.Note})
				if err != nil {
					return err
				}
				continue
			}
			if ctx.Err() != nil || errors.Is(err, runtime.ErrClosing) {
				return connect.NewError(connect.CodeUnavailable, fmt.Errorf("output of task %s: %w", t.Name, runtime.ErrClosing))
			}
			if made = !errors.Is(err, runtime.ErrNotFound) && !errors.Is(err, os.ErrNotExist); made {
				return connect.NewError(connect.CodeInternal, fmt.Errorf("output of task %s: %w", t.Name, err))
			}
		}
		// A task that is about to be made has no output yet.
		_, st, ok := a.cfg.Tasks.Find(t.ID)
		if !r.Follow || r.OneRun || !ok || st.State.Ended() || !o.Until.IsZero() && time.Now().After(o.Until) {
			return stream.Send(&shoalv1.LogsResponse{Ended: true})
		}
		if made {
			// Its program has ended: the task is about to, or starts it again.
			o.Tail, wait = 0, min(2*wait, time.Second)
		}
		if !sleep.For(ctx, wait) || a.ctx.Err() != nil {
			return connect.NewError(connect.CodeUnavailable, fmt.Errorf("output of task %s: %w", t.Name, runtime.ErrClosing))
		}
	}
}

func unixNano(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns)
}

// ReadLogs streams the output that the node has of some services.
func (a *Server) ReadLogs(ctx context.Context, r *shoalv1.ReadLogsRequest, stream rpc.ServerStream[shoalv1.ReadLogsResponse]) error {
	if err := a.adopted(ctx); err != nil {
		return err
	}
	pattern, err := logsearch.Compile(r.GetPattern())
	if err != nil {
		return apierr.Invalid("%s", err)
	}
	return a.cfg.Logs.Read(ctx, r, pattern, stream.Send)
}
