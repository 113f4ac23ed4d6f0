package process

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"

	"github.com/shoalnet/shoal/internal/base/durable"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Make implements runtime.Maker. The task gets no shim and no namespace.
func (r *Runtime) Make(ctx context.Context, t runtime.Task) error {
	x, err := r.executor(t.Executor)
	if err = errors.Join(err, validID(t.ID)); err != nil {
		return err
	}
	maker, ok := x.(runtime.BoxMaker)
	if _, err := r.Status(ctx, t.ID); !ok || err == nil {
		return nil
	}
	dir := r.taskDir(t.ID)
	st := runtime.Status{ID: t.ID, Name: t.Name, State: runtime.Exited, Err: spec.NeverStarted}
	t.Netns, t.Join = "", ""
	// The record comes first: without it, the next agent removes what the executor has made.
	if err = durable.MkdirAll(dir); err == nil {
		err = writeJSON(filepath.Join(dir, taskFile), r.record(t))
	}
	var b runtime.Box
	if err == nil {
		b, _, err = r.box(t.ID)
	}
	if err == nil {
		err = maker.Make(ctx, b)
	}
	if err == nil {
		err = writeJSON(filepath.Join(dir, exitFile), st)
	}
	if err != nil {
		return fmt.Errorf("task %s: %w", t.Name, errors.Join(err, x.Remove(ctx, t.ID), r.sweep(t.ID, "")))
	}
	st.Data = t.Data
	e := &entry{status: st, foreign: true, watched: make(chan struct{})}
	close(e.watched)
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tasks[t.ID] = e
	return nil
}

// Size implements runtime.Sizer.
func (r *Runtime) Size(ctx context.Context, id string) (int64, error) {
	_, x, err := r.box(id)
	if s, ok := x.(runtime.Sizer); ok {
		return s.Size(ctx, id)
	}
	return 0, err
}

var (
	_ runtime.Maker = (*Runtime)(nil)
	_ runtime.Sizer = (*Runtime)(nil)
)
