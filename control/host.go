package control

import (
	"context"

	"github.com/shoalnet/shoal/control/state"
)

// replica implements leader.Store.
type replica struct{ m *Manager }

func (r replica) Read(fn func(*state.State))     { r.m.fsm.read(fn) }
func (r replica) Changed() <-chan struct{}       { return r.m.fsm.next() }
func (r replica) Leads() bool                    { return r.m.IsLeader() }
func (r replica) Verify() error                  { return r.m.verify() }
func (r replica) Term() (context.Context, error) { return r.m.sureTerm() }

func (r replica) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	return r.m.Propose(ctx, c)
}
