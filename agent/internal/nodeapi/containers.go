package nodeapi

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/runner"
	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	imagesnode "github.com/shoalnet/shoal/internal/feature/images/onnode"
	"github.com/shoalnet/shoal/internal/node/apierr"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// unfit is the answer to who asks for something that a task can't do now.
func unfit(what string, t spec.Task, err error) error {
	if errors.Is(err, runtime.ErrNotFound) {
		return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("%s task %s: its files are not kept: those of services, and of 'run --rm', go when the program ends", what, t.Name))
	}
	return connect.NewError(connect.CodeFailedPrecondition, fmt.Errorf("%s task %s: %w", what, t.Name, err))
}

// Pause freezes the processes of a task, or has them go on.
func (a *Server) Pause(ctx context.Context, req *shoalv1.PauseRequest) (*shoalv1.PauseResponse, error) {
	t, err := a.task(ctx, req.Task)
	if err != nil {
		return nil, err
	}
	err = a.cfg.Tasks.Pause(ctx, t.ID, !req.Resume)
	if errors.Is(err, runner.ErrAlreadyPaused) || errors.Is(err, runner.ErrNotPaused) { // by this code clients know it
		return nil, connect.NewError(connect.CodeAlreadyExists, fmt.Errorf("task %s: %w", t.Name, err))
	}
	if err != nil {
		return nil, unfit(map[bool]string{false: "pause", true: "resume"}[req.Resume], t, err)
	}
	return &shoalv1.PauseResponse{}, nil
}

// Limit sets the limits of a running task.
func (a *Server) Limit(ctx context.Context, req *shoalv1.LimitRequest) (*shoalv1.LimitResponse, error) {
	t, err := a.task(ctx, req.Task)
	if err != nil {
		return nil, err
	}
	l, ok := a.cfg.Runtime.(runtime.Limiter)
	if !ok {
		return nil, unfit("update", t, errors.New("this agent can't change the limits of a running task"))
	}
	res := api.ToResources(req.Resources)
	if err := res.Validate(); err != nil {
		return nil, apierr.Invalid("task %s: %s", t.Name, err)
	}
	if err := l.Limit(ctx, t.ID, res); err != nil {
		return nil, unfit("update", t, err)
	}
	return &shoalv1.LimitResponse{}, nil
}

// committer knows the files of this node's containers.
func (a *Server) committer(ctx context.Context, id string) (runtime.Committer, spec.Task, error) {
	t, err := a.task(ctx, id)
	if err != nil {
		return nil, t, err
	}
	if c, ok := a.cfg.Runtime.(runtime.Committer); ok {
		return c, t, nil
	}
	return nil, t, connect.NewError(connect.CodeFailedPrecondition, errors.New(imagesnode.NoContainers))
}

// changesSent are those of one message.
const changesSent = 1000

// Changes lists the files of a container that are not as in its image.
func (a *Server) Changes(ctx context.Context, req *shoalv1.ChangesRequest, stream rpc.ServerStream[shoalv1.ChangesResponse]) error {
	c, t, err := a.committer(ctx, req.Task)
	if err != nil {
		return err
	}
	all, err := c.Changes(ctx, t.ID)
	if err != nil {
		return unfit("changes of", t, err)
	}
	for some := range slices.Chunk(all, changesSent) {
		resp := &shoalv1.ChangesResponse{}
		for _, c := range some {
			resp.Changes = append(resp.Changes, &shoalv1.ChangesResponse_Change{Path: []byte(c.Path), Kind: shoalv1.ChangesResponse_Kind(c.Kind)})
		}
		if err := stream.Send(resp); err != nil {
			return err
		}
	}
	return nil
}

// Export sends the files of a container.
func (a *Server) Export(ctx context.Context, req *shoalv1.ExportRequest, stream rpc.ServerStream[shoalv1.ExportResponse]) error {
	c, t, err := a.committer(ctx, req.Task)
	if err != nil {
		return err
	}
	err = c.Export(ctx, t.ID, writerFunc(func(b []byte) error { return stream.Send(&shoalv1.ExportResponse{Data: b}) }))
	if err != nil {
		return unfit("export", t, err)
	}
	return nil
}

// Commit makes an image of the files of a container.
func (a *Server) Commit(ctx context.Context, r *shoalv1.CommitRequest) (*shoalv1.CommitResponse, error) {
	c, t, err := a.committer(ctx, r.Task)
	if err != nil {
		return nil, err
	}
	if r.Image != "" {
		if err := spec.ValidateImage(r.Image); err != nil {
			return nil, apierr.Invalid("%s", err)
		}
	}
	digest, err := a.frozen(ctx, t, r.Pause, func() (string, error) {
		return c.Commit(ctx, t.ID, runtime.CommitSpec{Image: r.Image, Config: r.Config, Author: r.Author, Comment: r.Comment})
	})
	if err != nil {
		return nil, unfit("commit", t, err)
	}
	a.cfg.TellImages(ctx)
	return &shoalv1.CommitResponse{Digest: digest}, nil
}

// frozen runs fn while a task is paused, if that is wanted and possible: files that are
// written meanwhile would be half in the image.
func (a *Server) frozen(ctx context.Context, t spec.Task, wanted bool, fn func() (string, error)) (string, error) {
	if wanted && a.cfg.Tasks.Pause(ctx, t.ID, true) == nil {
		defer func() { _ = a.cfg.Tasks.Pause(context.WithoutCancel(ctx), t.ID, false) }()
	}
	return fn()
}
