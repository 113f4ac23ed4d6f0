package runner

import (
	"context"
	"errors"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// run is the task's life. When ctx ends it returns and leaves the task as it is,
// for the next agent to adopt.
func (r *runner) run(ctx context.Context, found *runtime.Status) {
	again := true
	r.mu.Lock()
	unstarted := r.task.Unstarted()
	r.mu.Unlock()
	if found == nil && unstarted || found != nil && found.Err == spec.NeverStarted {
		again, found = r.awaitStart(ctx, found != nil), nil
	}
	for ; again; found = nil {
		err := r.live(ctx, found)
		if ctx.Err() != nil {
			return
		}
		r.set(func() { r.adopting = false })
		again = false
		switch {
		case errors.Is(err, errAgain):
			again = r.anew(ctx, noCause, 0)
		case errors.Is(err, errMoved):
			again = r.anew(ctx, cause.Failure(err), 0)
		case err != nil && r.persists():
			again = r.anew(ctx, cause.Failure(err), 0)
		case errors.Is(err, runtime.ErrGone):
			r.state(spec.TaskShutdown, cause.Failure(err)) // the managers would keep a failed one for its owner, who is gone, too
		case err != nil:
			r.state(spec.TaskFailed, cause.Failure(err))
		}
		if !again {
			r.release(ctx)
			again = r.rest(ctx)
		}
		if ctx.Err() != nil {
			return
		}
	}
	r.linger(ctx)
	if ctx.Err() != nil {
		return
	}
	if t, _, found := r.Find(r.id); found && r.cfg.KeepOutput != nil {
		r.cfg.KeepOutput(t)
	}
	if !r.insist(ctx, "task can't be removed; trying again", r.rt.Remove) {
		return
	}
	r.record("destroy")
	r.mu.Lock()
	delete(r.runners, r.id)
	r.mu.Unlock()
	r.pruneBlobs()
	r.node.Publish()
}

// errNotStarted ends a run before its program starts: the task has its final state already, or the agent stops.
var errNotStarted = errors.New("the program was not started")

// live runs the task until its program has ended and its final state is set. found is what an earlier agent left
// of this run, or nil. An error means that the task could not be run, or is to be started again.
func (r *runner) live(ctx context.Context, found *runtime.Status) error {
	r.mu.Lock()
	t, known := r.task, r.endIsKnown()
	r.mu.Unlock()
	switch {
	case found == nil && known:
		// It has run, and the runtime has lost it with its sandbox: the machine
		// was started anew before the release was told.
		r.set(func() { r.status = t.Status })
		return nil
	case found == nil || found.State == runtime.Created:
		if r.awaitRestarted(ctx); ctx.Err() != nil || r.cancelled() {
			return nil
		}
		r.state(spec.TaskPreparing, noCause)
	case found.State == runtime.Exited:
		r.reexamine(ctx)
		if r.again(*found) {
			return errAgain
		}
		r.ended(*found)
		return nil
	}
	life := r.liveOwn
	if t.Spec.Owner.Foreign() {
		life = r.liveAttached
	}
	if err := life(ctx, t, found); !errors.Is(err, errNotStarted) {
		return err
	}
	return nil
}

// liveOwn prepares, starts and watches a task whose program Shoal runs.
func (r *runner) liveOwn(ctx context.Context, t spec.Task, found *runtime.Status) (err error) {
	var shared *runner // whose network the task shares
	if found == nil && t.Spec.NetworkOf != "" {
		if shared, err = r.awaitShared(ctx, t.Spec.NetworkOf, "network"); shared == nil {
			return err
		}
	}
	if found == nil {
		for _, ns := range t.Spec.SharedNamespaces() {
			if other, err := r.awaitShared(ctx, *ns.Of, ns.Kind+" namespace"); other == nil {
				return err
			}
		}
	}
	t, sb, err := r.prepare(ctx, t, found, shared)
	if err != nil {
		return err
	}
	running := isRunning(found)
	r.announceFirst(ctx, t, sb, running)
	if err := r.takeShared(ctx, t); err != nil && !running && r.unwanted() == "" {
		return err
	}
	if !running {
		if err := r.startProgram(ctx, t); err != nil {
			return err
		}
	}
	return r.watch(ctx, r.lookAfter)
}

// isRunning reports whether an earlier agent left a program running.
func isRunning(found *runtime.Status) bool { return found != nil && found.State == runtime.Running }

// cancelled reports whether a task that has not started is no longer wanted, and then sets its final state.
func (r *runner) cancelled() bool {
	why := r.unwanted()
	if why != "" {
		r.state(spec.TaskShutdown, cause.Progressf("%s before it started", why))
	}
	return why != ""
}
