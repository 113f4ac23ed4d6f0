// Package calm checks that agents don't spin. Tests use it while something that the agents need
// is unreachable.
//
// It measures CPU time, which a busy machine doesn't increase. An agent may be busy for a while
// after a fault, so it has several windows of time to be calm in. One that spins is calm in none.
package calm

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/proc"
)

// Limit is the share of one core that a calm agent stays below.
const Limit = 0.10

// An agent has so many windows to be calm in. A window is longer than the time-out of a DNS query
// and than the pauses between the agent's usual retries, so it covers all their phases.
const (
	window  = 5 * time.Second
	windows = 8
)

// Shares are the parts of one core that processes have used, by their names.
type Shares map[string]float64

func (s Shares) String() string {
	var parts []string
	for _, name := range slices.Sorted(maps.Keys(s)) {
		parts = append(parts, fmt.Sprintf("%s %.1f %%", name, 100*s[name]))
	}
	return strings.Join(parts, ", ")
}

// Await waits until each process has stayed below [Limit] for one window. It returns each one's
// lowest share, and an error if a process was never calm, or has ended.
func Await(ctx context.Context, pids map[string]int) (Shares, error) {
	return await(ctx, pids, window, windows)
}

func await(ctx context.Context, pids map[string]int, window time.Duration, windows int) (Shares, error) {
	lowest, busy := Shares{}, Shares{}
	for range windows {
		shares, err := measure(ctx, pids, window)
		if err != nil {
			return lowest, err
		}
		for name, share := range shares {
			if was, ok := lowest[name]; !ok || share < was {
				lowest[name] = share
			}
		}
		busy = maps.Clone(lowest)
		if maps.DeleteFunc(busy, func(_ string, share float64) bool { return share < Limit }); len(busy) == 0 {
			return lowest, nil
		}
	}
	return lowest, fmt.Errorf("not below %.0f %% of a core in any of %d windows of %s: at least %s", 100*Limit, windows, window, busy)
}

// measure returns the shares during one window.
func measure(ctx context.Context, pids map[string]int, window time.Duration) (Shares, error) {
	start := time.Now()
	before, err := cpuTimes(pids)
	if err != nil {
		return nil, err
	}
	if !sleep.For(ctx, window) {
		return nil, ctx.Err()
	}
	after, err := cpuTimes(pids)
	if err != nil {
		return nil, err
	}
	shares := Shares{}
	for name := range pids {
		shares[name] = float64(after[name]-before[name]) / float64(time.Since(start))
	}
	return shares, nil
}

func cpuTimes(pids map[string]int) (map[string]time.Duration, error) {
	times := map[string]time.Duration{}
	for name, pid := range pids {
		var err error
		if times[name], err = proc.CPUTime(pid); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return times, nil
}
