// Package moment brings a copy of volumes to one moment while tasks write to them. It freezes these only for the last
// changes.
package moment

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

const (
	// MaxPauses is how often the writers are paused for one moment.
	MaxPauses = 4
	// startWait is how long a moment waits for a writer that is being started.
	startWait  = time.Minute
	retryEvery = 100 * time.Millisecond
	// Up to maxRounds run beside the writers, until one is quick, or hardly quicker than the one before.
	maxRounds = 8
	quick     = 15 * time.Millisecond
)

// Reasons why there is no moment. A later try may succeed.
var (
	ErrDisturbed = errors.New("its writers were started, stopped or sent a signal during each pause: try again later")
	ErrStarting  = errors.New("a task that writes to it is still being started: try again later")
	ErrTooBusy   = errors.New("its last changes would need a pause of more than a second")
)

// Missed reports whether an error only says that there was no moment.
func Missed(err error) bool {
	return errors.Is(err, ErrStarting) || errors.Is(err, ErrTooBusy) || isDisturbance(err)
}

func isDisturbance(err error) bool {
	return errors.Is(err, ErrDisturbed) || errors.Is(err, treesync.ErrChanged) || errors.Is(err, treesync.ErrLeased)
}

// Node is what a moment needs of its node.
type Node struct {
	Store *volume.Store
	// Tasks lists the node's tasks, and Freeze is runner.Tasks.Freeze. Both are nil on a node without tasks.
	Tasks  func(context.Context) []Task
	Freeze func(ctx context.Context, ids []string) (thaw func() (pause time.Duration, held bool), err error)
}

// Taking is one moment of some volumes.
type Taking struct {
	Node
	Volumes []volume.Volume // sorted by name
	// Round brings the copy of all volumes up to date once.
	Round func(treesync.Writers) (treesync.Sent, error)
	// Limit bounds a pause; 0: nothing does. Buffered is how many bytes a round then sends without waiting.
	Limit    time.Duration
	Buffered int64

	Paused Pauses
}

// Take makes the copy one of a moment, and returns that.
func (t *Taking) Take(ctx context.Context) (time.Time, error) {
	for tries, limit := 0, time.Now().Add(startWait); ; {
		at, err := t.catchUp(ctx)
		if err == nil && at.IsZero() {
			at, err = t.lastRound(ctx)
		}
		switch {
		case errors.Is(err, ErrStarting):
			if time.Now().After(limit) {
				return at, err
			}
		case isDisturbance(err):
			tries++
			if tries == MaxPauses {
				return at, err
			}
			limit = time.Now().Add(startWait)
		default:
			return at, err
		}
		if !sleep.For(ctx, retryEvery) {
			return at, ctx.Err()
		}
	}
}

// catchUp makes the rounds before a pause. It returns a moment if nothing has changed, so that none is needed.
func (t *Taking) catchUp(ctx context.Context) (time.Time, error) {
	var sent treesync.Sent
	var took time.Duration
	for i := range maxRounds {
		began, before := time.Now(), took
		var err error
		if sent, err = t.Round(treesync.Running); err != nil || sent.Still {
			return began, err
		}
		if took = time.Since(began); took < quick || i > 1 && took > before*3/4 {
			break
		}
	}
	if sent.Bytes <= t.Buffered {
		took = sent.Work
	}
	if t.Limit > 0 && took > t.Limit && len(Running(t.Writers(ctx, t.Volumes...))) > 0 {
		return time.Time{}, ErrTooBusy
	}
	return time.Time{}, nil
}

// lastRound copies the last changes while the writers are frozen, and no other can start.
func (t *Taking) lastRound(ctx context.Context) (at time.Time, err error) {
	for _, v := range t.Volumes {
		release, err := t.Store.Reserve(ctx, v.Name)
		if err != nil {
			return at, err
		}
		defer release()
	}
	before := t.Writers(ctx, t.Volumes...)
	if slices.ContainsFunc(before, Task.starting) {
		return at, ErrStarting
	}
	thaw, err := t.freeze(ctx, Running(before))
	if err != nil {
		return at, err
	}
	at = time.Now()
	sent, err := t.Round(treesync.Frozen)
	pause, held := thaw()
	after := t.Writers(ctx, t.Volumes...)
	t.Paused.add(Running(before), pause)
	switch {
	case err != nil || ctx.Err() != nil:
		return at, errors.Join(err, ctx.Err())
	case !held && t.Limit > 0 && pause >= t.Limit/2:
		return at, ErrTooBusy
	case !held || slices.ContainsFunc(after, Task.starting) || !samePrograms(before, after):
		return at, ErrDisturbed
	}
	return at, sent.Disturbed
}

// freeze freezes tasks until thaw is called, or until the limit.
func (t *Taking) freeze(ctx context.Context, tasks []Task) (thaw func() (time.Duration, bool), err error) {
	if len(tasks) == 0 {
		return func() (time.Duration, bool) { return 0, true }, nil
	}
	var ids []string
	for _, task := range tasks {
		ids = append(ids, task.ID)
	}
	if t.Limit == 0 {
		return t.Freeze(ctx, ids)
	}
	limited, cancel := context.WithTimeout(ctx, t.Limit)
	inner, err := t.Freeze(limited, ids)
	if err != nil {
		defer cancel()
		if limited.Err() != nil && ctx.Err() == nil { // a program is in a long write, or an export has frozen it
			return nil, ErrTooBusy
		}
		return nil, err
	}
	return func() (time.Duration, bool) {
		defer cancel()
		return inner()
	}, nil
}

// Pauses sums up how long the writers were frozen.
type Pauses struct {
	Tasks   []string // names
	Longest time.Duration

	count int
	total time.Duration
}

func (p *Pauses) add(tasks []Task, pause time.Duration) {
	if pause == 0 {
		return
	}
	p.count, p.total, p.Longest = p.count+1, p.total+pause, max(p.Longest, pause)
	for _, t := range tasks {
		if !t.Status.Paused && !slices.Contains(p.Tasks, t.Name) {
			p.Tasks = append(p.Tasks, t.Name)
		}
	}
}

func (p *Pauses) String() string {
	text := fmt.Sprintf("paused %s for %.3fs", strings.Join(p.Tasks, ", "), p.total.Seconds())
	if p.count > 1 {
		text += fmt.Sprintf(" in %d tries", p.count)
	}
	return text + " to copy the last changes"
}
