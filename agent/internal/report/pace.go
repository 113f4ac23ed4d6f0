package report

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/delay"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

const (
	// A wait for the leader grows by tripTimes the delay of reports, and by at most stretchMost.
	tripTimes, stretchMost = 3, 30 * time.Second
	// A node is too slow if more than one in slowShare of its last wakings came later than slowAbove.
	slowAbove, slowShare = 250 * time.Millisecond, 6
	// It is too slow, too, if it gets less than leastShare of a core.
	leastShare = 0.04
)

// pace is how slow this node and its leader are.
type pace struct {
	trips   delay.Gauge       // of reports
	wakings [30]time.Duration // how late the last timers of reports have fired
	next    int
}

func (r *Reporter) noteWaking(late time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.pace.wakings[r.pace.next] = late
	r.pace.next = (r.pace.next + 1) % len(r.pace.wakings)
}

// Stretch lengthens a wait for the leader while reports take long. Calls that are repeated would keep both ends slow.
func (r *Reporter) Stretch(usual time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return delay.Stretch(usual, r.pace.trips.At(time.Now()), tripTimes, usual+stretchMost)
}

// CheckPace warns if the agent often has to wait for a processor, or gets little of one when it needs it.
func (r *Reporter) CheckPace(_ context.Context, n *doctor.Node, report *doctor.Report) {
	r.mu.Lock()
	wakings := r.pace.wakings
	r.mu.Unlock()
	slices.Sort(wakings[:])
	why := ""
	if late := wakings[len(wakings)-1-len(wakings)/slowShare]; late > slowAbove {
		why = fmt.Sprintf("often waits %s for a processor", late.Round(10*time.Millisecond))
	} else if n.Full && shareOfCore() < leastShare {
		if share := shareOfCore(); share < leastShare { // a single stall is no lack of CPU
			why = fmt.Sprintf("gets only %.1f %% of a core", 100*share)
		}
	}
	if why != "" {
		report.Add("pace", doctor.Warn("this node is too slow: its agent "+why+", so changes and failovers take longer",
			"give the machine or the agent's control group more CPU, or limit its tasks with --limit-cpu"))
	}
}

// shareOfCore computes for a moment, and returns the share of a core that it got.
func shareOfCore() float64 {
	const work = 12 * time.Millisecond // more than the kernel lets a control group borrow
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	began, before := time.Now(), time.Duration(-1)
	for {
		var used unix.Timespec
		if unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &used) != nil {
			return 1
		}
		if before < 0 {
			before = time.Duration(used.Nano())
		}
		if spent := time.Duration(used.Nano()) - before; spent >= work {
			return float64(spent) / float64(max(time.Since(began), spent))
		}
	}
}
