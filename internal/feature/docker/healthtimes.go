package docker

import (
	"time"

	"github.com/moby/moby/api/types/container"
)

// warnOfShortHealthTimes warns of each time below a millisecond, which [toHealth] drops.
func warnOfShortHealthTimes(h *container.HealthConfig, warn warner) {
	if h == nil {
		return
	}
	for _, t := range []struct {
		name  string
		value time.Duration
	}{{"interval", h.Interval}, {"timeout", h.Timeout}, {"start period", h.StartPeriod}, {"start interval", h.StartInterval}} {
		if t.value != 0 && t.value.Abs() < time.Millisecond {
			warn("health check %s %s is ignored: use at least 1ms (the API counts nanoseconds)", t.name, t.value)
		}
	}
}
