package control

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

// planEvery is the least time between two plans in a large cluster. Services that are created
// together then reach their nodes together.
const planEvery = 25 * time.Millisecond

// schedule carries out what Plan decides, after each change and when Plan said
// it would have more to say.
func schedule(ctx context.Context, h *leader.Host, largeAbove int) {
	var planner state.Planner
	var rest time.Time
	fruitless := 0 // schedules in a row that changed nothing
	for sleep.For(ctx, time.Until(rest)) {
		now := h.Now()
		changed := h.Changed()
		var ops []state.ScheduleOp
		var next int64
		h.Read(func(s *state.State) {
			if ops, next = planner.Plan(s, now); len(ops) > 0 && s.Large(largeAbove) {
				rest = time.Now().Add(planEvery)
			}
		})
		if len(ops) > 0 {
			res, err := h.Propose(ctx, state.Command{Schedule: &state.Schedule{Now: now, Ops: ops}})
			switch {
			case err != nil:
				h.Log.Warn("schedule rejected; retrying", "error", err)
				sleep.For(ctx, 100*time.Millisecond)
			case res.Applied > 0:
				fruitless = 0
			default:
				// Usually another change came first. If not, the same plan would fill the log.
				sleep.For(ctx, time.Millisecond<<min(fruitless, 10))
				fruitless++
			}
			continue
		}
		wait := time.Minute
		if next > 0 {
			wait = max(time.Duration(next-now)*time.Millisecond, time.Millisecond)
		}
		t := time.NewTimer(wait)
		select {
		case <-ctx.Done():
		case <-changed:
		case <-t.C:
		}
		t.Stop()
	}
}
