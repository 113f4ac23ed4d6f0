package leader

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/state"
)

const (
	// leastStep is the smallest step of the clock that counts.
	leastStep = time.Second
	// stepTimeout bounds the proposal of a step.
	stepTimeout = 10 * time.Second
)

// Clock is a Store that keeps the managers' waits at their length when the leader's clock is set. Before each command
// it compares the time of day with the monotonic clock, and moves the stored times by the difference.
type Clock struct {
	Store
	last *LogTime
	log  *slog.Logger
	read func() (wall int64, steady time.Duration) // Unix milliseconds, and the monotonic clock

	mu     sync.Mutex
	known  bool  // origin is of this term
	origin int64 // the time of day at which the monotonic clock was 0
}

// NewClock returns a Clock that proposes to a store. last has the time of the leader before this one.
func NewClock(s Store, last *LogTime, log *slog.Logger) *Clock {
	return &Clock{Store: s, last: last, log: log, read: readClocks}
}

// Begin implements [Beginner].
func (c *Clock) Begin(uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.known = false
}

// Now returns the time of day in Unix milliseconds, once the stored times fit it.
func (c *Clock) Now() int64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, steady := c.read()
	origin := now - steady.Milliseconds()
	by := origin - c.origin
	if !c.known {
		if last := c.last.known(); last != 0 {
			by = origin - last
		} else {
			// A stored time in the future is from a clock that was ahead. One in the past tells nothing.
			c.Read(func(s *state.State) { by = min(now-s.LatestTime(), 0) })
		}
		c.known, c.origin = true, origin
	}
	if isStep(by) {
		c.origin = origin
		c.step(by)
	}
	return now
}

// step proposes a step once. A second try could move the times twice.
func (c *Clock) step(by int64) {
	ctx, cancel := context.WithTimeout(context.Background(), stepTimeout)
	defer cancel()
	size := time.Duration(by) * time.Millisecond
	if _, err := c.Store.Propose(ctx, state.Command{StepClock: &state.StepClock{By: by}}); err != nil {
		c.log.Warn("the leader's clock has stepped, and current waits may end early or late", "by", size, "error", err)
		return
	}
	c.log.Info("the leader's clock has stepped; current waits keep their length", "by", size)
}

// Propose implements [Store].
func (c *Clock) Propose(ctx context.Context, cmd state.Command) (state.Result, error) {
	if c.Leads() {
		c.Now()
	}
	return c.Store.Propose(ctx, cmd)
}
