package state

import (
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// checkStopping judges how a task is asked to be stopped. Until level 5 managers know no
// real-time signals by name.
func (s *State) checkStopping(t *task, how *spec.Stopping) error {
	if how == nil {
		return nil
	}
	if err := how.Validate(); err != nil {
		return failf(ErrInvalid, "task %s: %w", t.Name, err)
	}
	if s.rules < levels.V0_2 && !spec.PlainSignal(how.Signal) {
		n, _ := spec.ParseSignal(how.Signal)
		return failf(ErrLevel, "task %s: signal %s needs all managers at feature level 5: use its number, %d", t.Name, how.Signal, n)
	}
	return nil
}

// checkStopSignal judges the stop signal of a new spec. One that a cluster has from
// before, as was, stays.
func (s *State) checkStopSignal(was, now string) error {
	if s.rules < levels.V0_2 || was == now {
		return nil
	}
	if _, err := spec.ParseSignal(now); err != nil {
		return failf(ErrInvalid, "stop signal: %w", err)
	}
	return nil
}
