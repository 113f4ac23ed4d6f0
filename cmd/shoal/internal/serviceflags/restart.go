package serviceflags

import (
	"time"

	"github.com/shoalnet/shoal/spec"
)

// restartSettings are about what happens when a replica ends.
var restartSettings = []setting{
	value[string]{
		name: "restart-condition", help: "restart when condition is met: any (default), on-failure or none",
		choices: []string{spec.RestartAny, spec.RestartOnFailure, spec.RestartNone},
		set:     func(d *draft, condition string) error { d.Spec.RestartCondition = condition; return nil },
	},
	value[time.Duration]{
		name:   "restart-delay",
		help:   "delay before the first restart; doubles with each restart, up to 30s (default 100ms)",
		update: variant{help: "delay before the first restart; doubles with each restart, up to 30s"},
		set:    func(d *draft, t time.Duration) error { d.Spec.RestartDelayMs = t.Milliseconds(); return nil },
	},
	value[time.Duration]{
		name: "restart-window",
		help: "how long a task must run to count as started successfully; this resets its restart count (default 10s)",
		set:  func(d *draft, t time.Duration) error { d.Spec.RestartWindowMs = t.Milliseconds(); return nil },
	},
	value[int32]{
		name: "restart-max-attempts", help: "maximum number of restarts before giving up (0: no limit)",
		set: func(d *draft, n int32) error { d.Spec.RestartMax = n; return nil },
	},
}
