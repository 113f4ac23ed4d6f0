package serviceflags

import "time"

// graceMs returns a stop grace period as the API takes it. There 0 means the default, so no grace is sent as 1 ms.
func graceMs(d time.Duration) int64 {
	if d < 0 {
		return min(d.Milliseconds(), -1) // the managers refuse it
	}
	return max(d.Milliseconds(), 1)
}
