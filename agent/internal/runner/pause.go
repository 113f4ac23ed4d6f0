package runner

import (
	"context"
	"errors"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Errors of Pause.
var (
	ErrAlreadyPaused = errors.New("it is already paused")
	ErrNotPaused     = errors.New("it is not paused")
)

// pauseDrain is how long a replica that is to be paused waits for the balancers to let go of
// it: what they sent it afterwards would wait for as long as it is paused.
const pauseDrain = 5 * time.Second

// Pause freezes a task, which takes no new connections meanwhile, or has it go on.
func (m *Tasks) Pause(ctx context.Context, id string, freeze bool) error {
	p, ok := m.rt.(runtime.Pauser)
	if !ok {
		return errors.New("this agent can't pause tasks")
	}
	m.mu.Lock()
	r := m.runners[id]
	m.mu.Unlock()
	if r == nil {
		return errors.New("its program is not running")
	}
	release, err := r.reserve(ctx)
	if err != nil {
		return err
	}
	defer release()
	if st, err := r.programState(ctx); err != nil || st.State != runtime.Running {
		return errors.New("its program is not running")
	}
	frozen := p.Paused(id)
	switch {
	case freeze && frozen:
		return ErrAlreadyPaused
	case !freeze && !frozen:
		return ErrNotPaused
	case !freeze:
		r.pausing.Lock()
		defer r.pausing.Unlock()
		if err := p.Pause(ctx, id, false); err != nil {
			return err
		}
		r.judge(func(f *fitness) { f.paused = false })
		r.record("unpause")
		return nil
	}
	served, endCheck := false, func() {}
	r.set(func() {
		if served = r.serves(); served {
			draining := spec.EndpointDraining
			r.endpoint = &draining
		}
		r.fit.paused = true
		if r.endCheck != nil {
			endCheck = r.endCheck
		}
	})
	endCheck()
	r.pausing.Lock()
	defer r.pausing.Unlock()
	if served {
		dctx, cancel := context.WithTimeout(ctx, pauseDrain)
		defer cancel()
		if err := r.node.Settled(dctx); err != nil && ctx.Err() == nil {
			r.log.Warn("pausing a task before every node confirmed draining it", "task", r.name(), "error", err)
		}
	}
	err = ctx.Err()
	if err == nil {
		err = p.Pause(ctx, id, true)
	}
	if err != nil {
		r.set(func() { r.fit.paused = false })
	} else {
		r.record("pause")
	}
	r.kick()
	return err
}

// Resumed takes note that a signal has had a paused task go on.
func (m *Tasks) Resumed(id string) {
	m.mu.Lock()
	r := m.runners[id]
	m.mu.Unlock()
	if r != nil {
		r.judge(func(f *fitness) { f.paused = false })
	}
}

// isPaused tells whether the task is paused, by a user or by Freeze.
func (r *runner) isPaused() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.fit.paused || r.holding
}
