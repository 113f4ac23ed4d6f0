// Package lease is the part of a shim that ends a single writer when its lease runs out.
//
// The program gets its stop signal first, and is killed a little later. If the shim itself is stopped or hangs, the
// kernel kills the shim. A shim that dies takes its task with it: see [Guard].
package lease

import (
	"errors"
	"fmt"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/shoalnet/shoal/internal/runtime"
	"github.com/shoalnet/shoal/spec"
)

// Lease is that of a shim's task. A nil Lease is that of a task that needs none, and admits everything.
type Lease struct {
	length  spec.Lease
	stop    func() // sends the program its stop signal
	alarm   alarm
	deadman deadman

	mu     sync.Mutex
	from   time.Duration // the Uptime of the last renewal; 0: there was none
	over   bool
	closed bool
	struck bool        // the task was running when the lease ran out
	task   *os.Process // PID 1 of its namespace
}

// New returns a lease that has not begun. stop sends the program its stop signal.
func New(length spec.Lease, stop func()) (*Lease, error) {
	l := &Lease{length: length, stop: stop}
	var err error
	if l.deadman, err = newDeadman(); err == nil {
		l.alarm, err = newAlarm()
	}
	if err != nil {
		return nil, fmt.Errorf("lease of a single writer: %w", err)
	}
	go func() { // ends with Close
		for l.alarm.wait() == nil {
			l.enforce()
		}
	}()
	return l, nil
}

// expired reports whether the lease has run out, which is for good. l.mu is held.
func (l *Lease) expired() bool {
	l.over = l.over || l.from > 0 && runtime.Uptime() >= l.from+l.length.StopAfter()
	return l.over
}

// Renew begins or extends the lease, counted from an Uptime.
func (l *Lease) Renew(from time.Duration) error {
	if l == nil {
		return errors.New("the task is no single writer")
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch now := runtime.Uptime(); {
	case l.expired():
		return runtime.ErrLeaseOver
	case l.closed || from <= l.from && l.from > 0:
		return nil
	case from <= 0 || from > now || now >= from+l.length.StopAfter():
		return fmt.Errorf("a lease of %s can't count from %s ago", l.length, now-from)
	}
	// The kernel's turn comes a little after the shim's own, and well before the replacement.
	kill := l.length.KillAfter()
	last := kill + (l.length.ReplaceAfter()-kill)/5
	if err := errors.Join(l.alarm.set(from+l.length.StopAfter()), l.deadman.set(from+last)); err != nil {
		return fmt.Errorf("set the timers of the lease: %w", err)
	}
	l.from = from
	return nil
}

// Admit takes the first process of the task's PID namespace, before the program runs. With an error, the program must
// not run.
func (l *Lease) Admit(pid int) error {
	if l == nil {
		return nil
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.expired():
		return runtime.ErrLeaseOver
	case l.from == 0 || l.closed:
		return errors.New("a single writer can't start without a lease")
	case pid <= 0:
		return fmt.Errorf("%d is no process", pid)
	}
	var err error
	l.task, err = os.FindProcess(pid) // with a pidfd, so that no later process of this number is hit
	return err
}

// enforce does what is due when the alarm rings.
func (l *Lease) enforce() {
	l.mu.Lock()
	if l.closed || !l.expired() {
		l.mu.Unlock()
		return
	}
	runs := l.task != nil && l.task.Signal(syscall.Signal(0)) == nil
	l.struck = l.struck || runs
	kill := l.from + l.length.KillAfter()
	graceful := runs && runtime.Uptime() < kill && l.alarm.set(kill) == nil
	if !graceful && (!runs || l.task.Kill() == nil) {
		_ = l.deadman.set(0) // if that fails, only the exit status is lost
	}
	l.mu.Unlock()
	if graceful {
		l.stop()
	}
}

// Close ends the lease of a task that has ended. It reports whether the lease has ended the task.
func (l *Lease) Close() (struck bool) {
	if l == nil {
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if !l.closed {
		l.closed = true
		if l.task != nil { // an agent may take a container for gone that isn't
			_ = l.task.Kill()
		}
		_ = l.deadman.set(0)
		_ = l.alarm.file.Close()
	}
	return l.struck
}
