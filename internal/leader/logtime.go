package leader

import (
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/state"
)

// began is when the monotonic clock of readClocks was 0.
var began = time.Now()

// readClocks returns the time of day in Unix milliseconds, and the monotonic clock.
func readClocks() (wall int64, steady time.Duration) {
	now := time.Now()
	return now.UnixMilli(), now.Sub(began)
}

// LogTime learns the leader's time of day from the entries of the log, so that a manager whose own clock differs can
// take over. An entry may be old when it is applied. So a time counts only if two entries came as far apart as they
// were written. The zero value knows nothing.
type LogTime struct {
	mu sync.Mutex
	// Each origin is the leader's time of day at which this manager's monotonic clock was 0; 0: none.
	origin, guess int64
	guessed       time.Duration
}

// Applied notes an entry, and when its leader has appended it.
func (l *LogTime) Applied(cmd state.Command, appended time.Time) {
	if !appended.IsZero() {
		_, steady := readClocks()
		l.note(cmd, appended.UnixMilli(), steady)
	}
}

func (l *LogTime) note(cmd state.Command, appended int64, steady time.Duration) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if cmd.StepClock != nil && l.origin != 0 {
		l.origin += cmd.StepClock.By
	}
	origin := appended - steady.Milliseconds()
	if isStep(origin - l.guess) {
		l.guess, l.guessed = origin, steady
	} else if steady-l.guessed >= 2*leastStep {
		l.guess = max(l.guess, origin) // of the entry that came fastest
		l.origin = l.guess
	}
}

// known returns the leader's origin, or 0.
func (l *LogTime) known() int64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.origin
}

func isStep(ms int64) bool { return max(ms, -ms) >= leastStep.Milliseconds() }
