package leader

import (
	"context"
	"errors"
	"time"

	"github.com/shoalnet/shoal/internal/state"
)

// UnlessMade is the error of a creation, unless an earlier try of the same call has
// made what it asks for: its answer was lost, or the leader with it.
func (h *Host) UnlessMade(err error, made func(*state.State) bool) error {
	if !errors.Is(err, state.ErrExists) {
		return err
	}
	was := false
	h.Read(func(st *state.State) { was = made(st) })
	if was {
		return nil
	}
	return err
}

// NameTimeout bounds the wait for a name whose last owner is on its way out: it
// drains for 2 s and has 10 s to end, by default.
const NameTimeout = 20 * time.Second

// ProposeWhenFree proposes again while an object that is being removed still holds what the command needs, as in
// "svc rm web; network rm app".
func (h *Host) ProposeWhenFree(ctx context.Context, cmd state.Command) (state.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, NameTimeout)
	defer cancel()
	for {
		changed := h.Changed()
		res, err := h.Propose(ctx, cmd)
		if !errors.Is(err, state.ErrEnding) {
			return res, err
		}
		select {
		case <-ctx.Done():
			return res, err
		case <-changed:
		}
	}
}
