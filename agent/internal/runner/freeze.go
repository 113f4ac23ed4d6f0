package runner

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
)

const (
	// freezeTries is how often Freeze asks the runtime, which gives up on a process that is in a long write.
	freezeTries = 3
	adoptWait   = time.Minute
	thawTries   = 10
	thawRetry   = 200 * time.Millisecond
)

// reserve makes the caller the only one who freezes or thaws the task, until it calls release.
func (r *runner) reserve(ctx context.Context) (release func(), err error) {
	mine := make(chan struct{})
	for {
		r.mu.Lock()
		other := r.reserved
		if other == nil {
			r.reserved = mine
		}
		r.mu.Unlock()
		if other == nil {
			return func() {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.reserved, r.holding = nil, false
				close(mine)
			}, nil
		}
		select {
		case <-other:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	}
}

// Paused reports whether a user has paused a task. It first waits for the end of a Freeze.
func (m *Tasks) Paused(ctx context.Context, id string) bool {
	m.mu.Lock()
	r := m.runners[id]
	m.mu.Unlock()
	if r != nil {
		if release, err := r.reserve(ctx); err == nil {
			defer release()
		}
	}
	p, ok := m.rt.(runtime.Pauser)
	return ok && p.Paused(id)
}

// freezing is one call of Freeze.
type freezing struct {
	*Tasks
	pauser   runtime.Pauser
	releases []func()
	running  []*runner // these must stay frozen
	own      []*runner // those of them that no user has paused
	began    time.Time
}

// Freeze stops the programs of tasks for a moment. Unlike a user's pause, that changes no endpoint and no status, and
// a user's pause or resume waits for its end. The programs go on when thaw is called, when ctx ends, when the agent
// stops, or when the next agent starts. A task that a user has paused stays paused.
//
// thaw returns how long the programs were stopped, and whether all were frozen until then: a signal thaws a task.
func (m *Tasks) Freeze(ctx context.Context, ids []string) (thaw func() (pause time.Duration, held bool), err error) {
	p, ok := m.rt.(runtime.Pauser)
	if !ok {
		return nil, errors.New("this agent can't pause tasks")
	}
	if err := m.work.Err(); err != nil {
		return nil, fmt.Errorf("the agent is stopping: %w", err)
	}
	f := &freezing{Tasks: m, pauser: p}
	ctx, cancel := context.WithCancel(ctx)
	frozen, thawed := make(chan error, 1), make(chan struct{})
	var pause time.Duration
	var held bool
	m.wg.Go(func() { // so that the agent doesn't end before the thaw
		defer close(thawed)
		defer context.AfterFunc(m.work, cancel)()
		err := f.freeze(ctx, ids)
		if frozen <- err; err == nil {
			<-ctx.Done()
		}
		pause, held = f.thaw(context.WithoutCancel(ctx))
	})
	thaw = func() (time.Duration, bool) {
		inTime := ctx.Err() == nil
		cancel()
		<-thawed
		return pause, held && inTime
	}
	if err := <-frozen; err != nil {
		thaw()
		return nil, err
	}
	return thaw, nil
}

func (f *freezing) freeze(ctx context.Context, ids []string) error {
	// One order keeps two callers from waiting for each other.
	for _, id := range slices.Compact(slices.Sorted(slices.Values(ids))) {
		if err := f.hold(ctx, id); err != nil {
			return err
		}
	}
	f.began = time.Now()
	errs := make([]error, len(f.own))
	var wg sync.WaitGroup
	for i, r := range f.own {
		wg.Go(func() {
			for range freezeTries {
				if errs[i] = ctx.Err(); errs[i] != nil {
					return
				}
				// Of a program that has ended, thaw tells.
				if errs[i] = f.pauser.Pause(ctx, r.id, true); errs[i] == nil || !r.programRuns(ctx) {
					errs[i] = nil
					return
				}
			}
			errs[i] = fmt.Errorf("pause task %s: %w", r.name(), errs[i])
		})
	}
	wg.Wait()
	return errors.Join(errs...)
}

func (r *runner) programRuns(ctx context.Context) bool {
	st, err := r.rt.Status(ctx, r.id)
	return err == nil && st.State == runtime.Running
}

// hold readies a task to be frozen: it ends its health check, and records it for the next agent.
func (f *freezing) hold(ctx context.Context, id string) error {
	f.mu.Lock()
	r := f.runners[id]
	f.mu.Unlock()
	if r == nil || !r.programRuns(ctx) {
		return nil
	}
	for limit := time.Now().Add(adoptWait); r.isAdopting(); { // or the runner would take this for a user's pause
		if time.Now().After(limit) {
			return fmt.Errorf("the agent has not taken over task %s yet: see its log", r.name())
		}
		if !sleep.For(ctx, 10*time.Millisecond) {
			return ctx.Err()
		}
	}
	release, err := r.reserve(ctx)
	if err != nil {
		return err
	}
	f.releases, f.running = append(f.releases, release), append(f.running, r)
	if f.pauser.Paused(id) {
		return nil
	}
	f.mu.Lock()
	endCheck := r.endCheck
	r.holding = true
	f.mu.Unlock()
	if endCheck != nil {
		endCheck()
	}
	r.pausing.Lock() // the check has ended then
	defer r.pausing.Unlock()
	// The record needs no flush, because the tasks end with the machine.
	if err := errors.Join(os.MkdirAll(f.cfg.FrozenDir, 0o700), os.WriteFile(filepath.Join(f.cfg.FrozenDir, id), nil, 0o600)); err != nil {
		return fmt.Errorf("record the pause of task %s: %w", r.name(), err)
	}
	f.own = append(f.own, r)
	return nil
}

// isAdopting reports whether the runner has yet to look at a program that an earlier agent started.
func (r *runner) isAdopting() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.adopting && r.runners[r.id] == r && !r.status.State.Ended()
}

func (f *freezing) thaw(ctx context.Context) (pause time.Duration, held bool) {
	held = !slices.ContainsFunc(f.running, func(r *runner) bool { return !f.pauser.Paused(r.id) })
	var wg sync.WaitGroup
	for _, r := range f.own {
		wg.Go(func() { f.thawRecorded(ctx, f.pauser, r.id) })
	}
	wg.Wait()
	if len(f.own) > 0 {
		pause = time.Since(f.began)
	}
	for _, release := range f.releases {
		release()
	}
	return pause, held
}

// thawRecorded thaws a task, and then removes its record.
func (m *Tasks) thawRecorded(ctx context.Context, p runtime.Pauser, id string) {
	for try := 1; ; try++ {
		// Also if it isn't frozen: the freeze may be half done.
		err := p.Pause(ctx, id, false)
		if err == nil || !p.Paused(id) {
			break
		}
		if try == thawTries || !sleep.For(ctx, thawRetry) {
			m.log.Error("can't resume a task that an export has paused: run 'docker unpause'", "task", id, "error", err)
			return
		}
	}
	if err := os.Remove(filepath.Join(m.cfg.FrozenDir, id)); err != nil {
		m.log.Warn("can't remove the record of a task's pause", "task", id, "error", err)
	}
}

// thawLeftovers thaws the tasks that an earlier agent had frozen when it was killed.
func (m *Tasks) thawLeftovers(ctx context.Context) {
	records, err := os.ReadDir(m.cfg.FrozenDir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.log.Warn("can't read which tasks an export has paused", "error", err)
	}
	if p, ok := m.rt.(runtime.Pauser); ok {
		for _, record := range records {
			m.log.Info("resuming a task that an interrupted export has paused", "task", record.Name())
			m.thawRecorded(ctx, p, record.Name())
		}
	}
}
