package sleep

import (
	"context"
	"time"
)

// A period above longestBeat only ends on a whole second. Such loops do much, and shouldn't all do it at once.
const longestBeat = 10 * time.Second

// Beat waits for the next multiple of period on the clock, and tells whether ctx still goes on. Loops that repeat use
// it instead of For. They then wake up together, and waking a process costs more than most of them do.
func Beat(ctx context.Context, period time.Duration) bool { return For(ctx, UntilBeat(period)) }

// UntilBeat returns how long Beat would wait. It skips a beat that is very near: a clock that is being slowed down
// shows the one that has just passed a moment later.
func UntilBeat(period time.Duration) time.Duration {
	if period > longestBeat {
		return period - time.Second + UntilBeat(time.Second)
	}
	left := period - time.Duration(time.Now().UnixNano())%period
	if left < near(period) {
		left += period
	}
	return left
}

// BeatOf returns the last beat of a period before a time, or the next if that is very near.
func BeatOf(t time.Time, period time.Duration) time.Time {
	at := t.Add(near(period)).UnixNano()
	return time.Unix(0, at-at%int64(period))
}

func near(period time.Duration) time.Duration { return min(period/16, 10*time.Millisecond) }

// Loop calls step at once, and again after the time that it returns or when wake has something, until ctx ends. step
// gets how late its call is; a call that wake has caused is early.
func Loop(ctx context.Context, wake <-chan struct{}, step func(late time.Duration) (wait time.Duration)) {
	timer := time.NewTimer(0)
	defer timer.Stop()
	for due := time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-timer.C:
		case <-wake:
		}
		wait := step(time.Since(due))
		due = time.Now().Add(wait)
		timer.Reset(wait)
	}
}
