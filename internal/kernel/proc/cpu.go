package proc

import (
	"fmt"
	"time"

	"golang.org/x/sys/unix"
)

// CPUTime returns the processor time that all threads of a process have used, without its children's.
func CPUTime(pid int) (time.Duration, error) {
	// The clock that clock_getcpuclockid(3) returns: the inverted ID, and CPUCLOCK_SCHED.
	const schedClock = 2
	var ts unix.Timespec
	if err := unix.ClockGettime(int32(^pid<<3|schedClock), &ts); err != nil {
		return 0, fmt.Errorf("CPU time of process %d: %w", pid, err)
	}
	return time.Duration(ts.Nano()), nil
}
