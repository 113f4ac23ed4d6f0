package spec

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"time"
)

// Values of [TaskSpec.WriterLease].
const (
	// DefaultWriterLease outlasts an election, and a restart or an upgrade of an agent.
	DefaultWriterLease = 20 * time.Second
	MinWriterLease     = 4 * time.Second
	MaxWriterLease     = time.Hour
)

// Lease is how long a single writer runs on after its node has last asked the managers with success. Its methods
// return the times that follow from it. Nodes and managers of different versions must agree on them.
type Lease time.Duration

// Lease returns the lease of a single writer, and 0 for other tasks.
func (t TaskSpec) Lease() Lease {
	if !t.SingleWriter {
		return 0
	}
	return Lease(cmp.Or(t.WriterLease, DefaultWriterLease))
}

// RenewEvery returns the time between renewals.
func (l Lease) RenewEvery() time.Duration { return time.Duration(l) / 10 }

// StopAfter returns when the program gets its stop signal.
func (l Lease) StopAfter() time.Duration { return time.Duration(l) }

// KillAfter returns when the task is killed.
func (l Lease) KillAfter() time.Duration { return time.Duration(l) * 5 / 4 }

// ReplaceAfter returns when the managers take the task for ended. The time since KillAfter allows for clocks that run
// at different rates, and for a slow kill.
func (l Lease) ReplaceAfter() time.Duration { return time.Duration(l) * 3 / 2 }

func (l Lease) String() string { return time.Duration(l).String() }

// ValidateWriterLease checks a value of --writer-lease.
func ValidateWriterLease(d time.Duration) error {
	if d < MinWriterLease || d > MaxWriterLease || d%time.Millisecond != 0 {
		return fmt.Errorf("writer-lease %s: use %s to %s, like 20s", d, MinWriterLease, MaxWriterLease)
	}
	return nil
}

func (s ServiceSpec) validateSingleWriter() error {
	switch t := s.Task; {
	case !t.SingleWriter && t.WriterLease != 0:
		return errors.New("writer-lease has no effect without single-writer: set both")
	case !t.SingleWriter:
		return nil
	case s.SharesFiles:
		return errors.New("single-writer is both true and false: set one of them")
	case s.Attaches():
		return errors.New("a service with --attach runs no program, so it can't be a single writer")
	case slices.Contains(t.HostNamespaces, "pid"):
		return errors.New("a single writer needs a PID namespace of its own, so that all its processes can be ended")
	case s.Update != nil && s.Update.Order == StartFirst:
		return errors.New("a single writer never runs beside its replacement: use the update order stop-first")
	case s.Rollback != nil && s.Rollback.Order == StartFirst:
		return errors.New("a single writer never runs beside its replacement: use the rollback order stop-first")
	}
	return ValidateWriterLease(time.Duration(s.Task.Lease()))
}
