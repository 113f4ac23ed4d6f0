package spec

import "time"

// ExplicitDuration returns the value of [TaskSpec.StopGrace] or [ServiceSpec.RestartDelay] for a duration that a user
// gave. In these fields 0 means the default, and the API carries whole milliseconds, so "none" becomes 1 ms.
// A negative duration stays negative, so that validation rejects it.
func ExplicitDuration(d time.Duration) time.Duration {
	if d < 0 {
		return min(d.Truncate(time.Millisecond), -time.Millisecond)
	}
	return max(d.Truncate(time.Millisecond), time.Millisecond)
}
