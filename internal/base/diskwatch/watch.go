// Package diskwatch notices a disk that stalls, is full, or refuses writes.
//
// A disk that stalls returns no error, so a Watch times the operations on it: those that its users pass to Do, and its
// own probes. The usual probe writes nothing, so an idle node's disk stays idle.
package diskwatch

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/base/delay"
	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// An operation stalls after patience, and delayTimes the time that a slow disk has taken repeatedly, up to patienceMost.
	patience, patienceMost = 5 * time.Second, 12 * time.Second
	delayTimes             = 2
	// step is the unit in which an operation's time counts. A process that was paused counts one step for the pause.
	step = 250 * time.Millisecond

	probeEvery = 2 * time.Second
	// writeEvery is the time between probes that write, unless there is a reason for one.
	writeEvery = 5 * time.Minute
)

// State is how well a disk works. A higher value is worse.
type State int

// Values of State.
const (
	Works   State = iota
	Full          // new files have no room, though a file may have reserved some
	Refuses       // it is read-only, or returns I/O errors
	Stalls
)

// ErrNoInodes says why a disk that has free space takes no new files.
var ErrNoInodes = errors.New("it has no free inodes")

// Fault is the state of a disk, with a text for people that stays the same while the fault lasts.
type Fault struct {
	State State
	Text  string // empty if the disk works
}

// Err returns the fault as an error, or nil if the disk works.
func (f Fault) Err() error {
	if f.State == Works {
		return nil
	}
	return errors.New(f.Text)
}

// Watch watches the disk of one directory.
type Watch struct {
	dir     string
	probe   func(write bool) error
	wake    chan struct{} // size 1
	suspect atomic.Bool   // the next probe writes

	mu      sync.Mutex
	pending map[*operation]struct{}
	overdue int // of the pending operations
	delays  delay.Gauge
	found   Fault         // by the last probe
	probed  time.Time     // when the last probe began that has written and ended
	changed chan struct{} // closed and replaced when the Fault changes
	stalled chan struct{} // closed while an operation is overdue
}

type operation struct {
	began   time.Time
	waited  time.Duration
	overdue bool
	timer   *time.Timer
}

// New returns the Watch of a directory. file names a file in it that probes may read. It may be missing.
func New(dir, file string) *Watch {
	return &Watch{
		dir: dir, probe: func(write bool) error { return probe(dir, file, write) }, wake: make(chan struct{}, 1),
		pending: map[*operation]struct{}{}, changed: make(chan struct{}), stalled: make(chan struct{}),
	}
}

// Do runs an operation on the disk, which counts as stalled while that takes too long. A nil Watch only runs it.
func (w *Watch) Do(do func() error) error {
	if w == nil {
		return do()
	}
	op := &operation{began: time.Now()}
	w.mu.Lock()
	w.pending[op] = struct{}{}
	op.timer = time.AfterFunc(step, func() { w.count(op) })
	w.mu.Unlock()
	defer w.end(op)
	return do()
}

// count adds a step to the time of an operation.
func (w *Watch) count(op *operation) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if _, pending := w.pending[op]; !pending {
		return
	}
	op.waited += step
	if op.waited < delay.Stretch(patience, w.delays.At(op.began), delayTimes, patienceMost) {
		op.timer.Reset(step)
		return
	}
	op.overdue = true
	w.overdue++
	if w.overdue == 1 {
		close(w.stalled)
		w.ring()
	}
}

func (w *Watch) end(op *operation) {
	now := time.Now()
	w.mu.Lock()
	defer w.mu.Unlock()
	op.timer.Stop()
	delete(w.pending, op)
	if took := now.Sub(op.began); took < patienceMost { // a longer wait was an outage, and says nothing about the disk's pace
		w.delays.Note(took, now)
	}
	if !op.overdue {
		return
	}
	w.overdue--
	if w.overdue == 0 {
		w.stalled = make(chan struct{})
		w.ring()
	}
}

// ring wakes those who wait for a change. w.mu is held.
func (w *Watch) ring() {
	close(w.changed)
	w.changed = make(chan struct{})
}

// Fault returns what is wrong with the disk. It never touches the disk.
func (w *Watch) Fault() Fault {
	w.mu.Lock()
	defer w.mu.Unlock()
	switch {
	case w.overdue == 0:
		return w.found
	case w.found.State != Works: // an operation retries until the disk takes it
		return Fault{Stalls, w.found.Text}
	}
	return Fault{Stalls, fmt.Sprintf("the disk of %s stalls", w.dir)}
}

// Changed returns a channel that is closed when the Fault changes. Take it before calling Fault.
func (w *Watch) Changed() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.changed
}

// Stalled returns a channel that is closed once the disk stalls, or already if it does.
func (w *Watch) Stalled() <-chan struct{} {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.stalled
}

// Waiting returns the time for which the oldest pending operation has waited, or 0.
func (w *Watch) Waiting() (most time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for op := range w.pending {
		most = max(most, time.Since(op.began))
	}
	return most
}

// Suspect makes the next probe write. Call it when the node is about to need its disk.
func (w *Watch) Suspect() { w.suspect.Store(true) }

// Check has Run probe the disk now, and waits for the result. It returns false if the disk stalls, or ctx ends first.
func (w *Watch) Check(ctx context.Context) (answered bool) {
	asked := time.Now()
	w.Suspect()
	select {
	case w.wake <- struct{}{}:
	default:
	}
	for w.Fault().State != Stalls {
		w.mu.Lock()
		answered = !w.probed.Before(asked)
		w.mu.Unlock()
		if answered || !sleep.For(ctx, 5*time.Millisecond) {
			break
		}
	}
	return answered
}

// Run probes the disk until ctx ends.
func (w *Watch) Run(ctx context.Context) {
	for wrote := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-w.wake:
		case <-time.After(sleep.UntilBeat(probeEvery)):
		}
		began := time.Now()
		write := w.suspect.Swap(false) || w.Fault().State != Works || began.Sub(wrote) > writeEvery
		if write {
			wrote = began
		}
		done := make(chan struct{})
		go func() { // ends when the disk answers, which nothing can hasten
			defer close(done)
			_ = w.Do(func() error {
				w.note(w.probe(write), write, began)
				return nil
			})
		}()
		select {
		case <-ctx.Done():
			return
		case <-done:
		}
	}
}

// note takes the result of a probe. Other errors than the disk's own, such as a lack of open files, are no fault.
func (w *Watch) note(err error, wrote bool, began time.Time) {
	var found Fault
	switch {
	case errors.Is(err, ErrNoInodes):
		found = Fault{Full, fmt.Sprintf("the disk of %s is full: %s", w.dir, ErrNoInodes)}
	case errors.Is(err, syscall.ENOSPC), errors.Is(err, syscall.EDQUOT):
		found = Fault{Full, fmt.Sprintf("the disk of %s is full", w.dir)}
	case errors.Is(err, syscall.EROFS):
		found = Fault{Refuses, fmt.Sprintf("the disk of %s is read-only", w.dir)}
	case errors.Is(err, syscall.EIO):
		found = Fault{Refuses, fmt.Sprintf("the disk of %s returns I/O errors", w.dir)}
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if wrote {
		w.probed = began
	}
	if found != w.found {
		w.found = found
		w.ring()
	}
}
