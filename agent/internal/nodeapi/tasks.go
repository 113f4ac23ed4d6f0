package nodeapi

import (
	"context"
	"fmt"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/spec"
)

// task returns a task of this node.
func (a *Server) task(ctx context.Context, id string) (spec.Task, error) {
	if err := a.adopted(ctx); err != nil {
		return spec.Task{}, err
	}
	t, _, ok := a.cfg.Tasks.Find(id)
	if !ok {
		return t, connect.NewError(connect.CodeNotFound, fmt.Errorf("task %s is not on node %s", id, a.nodeName()))
	}
	return t, nil
}

// adoptWait is how long a call waits for the tasks of an earlier agent.
const adoptWait = 30 * time.Second

// adopted waits until the tasks of an earlier agent are known: before, a task that is
// not found may be there.
func (a *Server) adopted(ctx context.Context) error {
	for limit := time.Now().Add(adoptWait); !a.cfg.Tasks.HasAdopted(); {
		if time.Now().After(limit) || a.ctx.Err() != nil || !sleep.For(ctx, 10*time.Millisecond) {
			return connect.NewError(connect.CodeUnavailable,
				fmt.Errorf("the agent of node %s has not loaded its tasks yet: see its log", a.nodeName()))
		}
	}
	return nil
}

// Tasks are those of this node.
func (a *Server) Tasks(ctx context.Context, _ *shoalv1.TasksRequest) (*shoalv1.TasksResponse, error) {
	if err := a.adopted(ctx); err != nil {
		return nil, err
	}
	resp := &shoalv1.TasksResponse{}
	for id, st := range a.cfg.Tasks.Statuses() {
		if t, _, ok := a.cfg.Tasks.Find(id); ok {
			t.Status = st
			resp.Tasks = append(resp.Tasks, api.Task(t))
		}
	}
	return resp, nil
}

// Wait answers when the task has ended.
func (a *Server) Wait(ctx context.Context, req *shoalv1.WaitRequest) (*shoalv1.WaitResponse, error) {
	if _, err := a.task(ctx, req.Task); err != nil {
		return nil, err
	}
	for {
		_, st, ok := a.cfg.Tasks.Find(req.Task)
		if !ok || st.State.Ended() {
			a.cfg.Tasks.MarkExitRead(req.Task)
			return &shoalv1.WaitResponse{Status: api.TaskStatus(st)}, nil
		}
		if err := a.cfg.Tasks.Changed(ctx, req.Task, st); err != nil {
			return nil, err
		}
	}
}
