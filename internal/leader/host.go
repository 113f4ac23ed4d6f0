// Package leader has what the parts of a manager share. A part answers the calls of one feature or topic, and runs its
// loops while the manager leads. It sees the manager only as a [Host], and package control lists it in parts.go.
package leader

import (
	"context"
	"log/slog"

	"github.com/shoalnet/shoal/internal/state"
)

// Store is the managers' replicated state.
type Store interface {
	// Read calls fn with the state as this manager has it. fn must not keep it.
	Read(fn func(*state.State))
	// Changed is closed at the next change. Take it before reading what may change.
	Changed() <-chan struct{}
	// Propose puts a command through Raft, and returns what the state made of it.
	Propose(context.Context, state.Command) (state.Result, error)
	// Leads reports whether this manager takes itself for the leader.
	Leads() bool
	// Verify fails unless this manager still leads.
	Verify() error
	// Term is Verify for a stream. It returns a context that ends with the leadership.
	Term() (context.Context, error)
}

// Host is what every part gets from its manager.
type Host struct {
	Store
	// Now returns the time of day in Unix milliseconds, once the stored times fit it. See [Clock].
	Now     func() int64
	Reports *Reports
	Log     *slog.Logger
}

// Answer is Read once leadership is sure. It gives fn's error its code.
func (h *Host) Answer(fn func(*state.State) error) error {
	if err := h.Verify(); err != nil {
		return err
	}
	var err error
	h.Read(func(st *state.State) { err = fn(st) })
	if err != nil {
		return Error(err)
	}
	return nil
}

// Level is the cluster's feature level, as this manager has it.
func (h *Host) Level() (level int) {
	h.Read(func(s *state.State) { level = s.Level() })
	return level
}
