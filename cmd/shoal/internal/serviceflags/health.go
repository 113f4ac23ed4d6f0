package serviceflags

import (
	"cmp"
	"errors"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/spec"
)

// healthSettings are about a task's health check.
var healthSettings = []setting{
	value[string]{
		name: "health-cmd", on: tasks, passive: true,
		help: "shell command to run in the task to check health; exit status 0 means healthy",
		set:  func(d *draft, v string) error { d.health.Command = v; return nil },
	},
	value[time.Duration]{
		name: "health-interval", on: tasks, passive: true,
		help: "time between running the check (default 30s)",
		set:  func(d *draft, v time.Duration) error { d.health.Interval = v; return nil },
	},
	value[time.Duration]{
		name: "health-timeout", on: tasks, passive: true,
		help: "maximum time for one check to run (default 30s)",
		set:  func(d *draft, v time.Duration) error { d.health.Timeout = v; return nil },
	},
	value[int]{
		name: "health-retries", on: tasks, passive: true,
		help: "consecutive failures needed to report unhealthy (default 3)",
		set:  func(d *draft, v int) error { d.health.Retries = v; return nil },
	},
	value[time.Duration]{
		name: "health-start-period", on: tasks, passive: true,
		help: "start period during which failures don't count (default 0s)",
		set:  func(d *draft, v time.Duration) error { d.health.StartPeriod = v; return nil },
	},
	value[time.Duration]{
		name: "health-start-interval", on: tasks, passive: true,
		help: "time between checks until the first one succeeds (default 1s)",
		set:  func(d *draft, v time.Duration) error { d.health.StartInterval = v; return nil },
	},
	value[bool]{
		name: "no-healthcheck", on: tasks, passive: true,
		help: "disable any health check, including the image's",
		set:  func(d *draft, v bool) error { d.health.none = v; return nil },
	},
	rule{tasks, func(d *draft) (err error) {
		d.Spec.Task.Health, err = d.health.apply(d.Spec.Task.Health)
		if d.health.none && d.container.Image != "" { // a task without a check of its own runs the image's
			d.Spec.Task.Health = api.HealthCheck(&spec.HealthCheck{Disabled: true})
		}
		return err
	}},
}

// healthFlags are Docker's --health-…; what is zero was not given.
type healthFlags struct {
	spec.HealthCheck
	none bool
}

// apply is the health check of a task that had have (nil: none).
func (h *healthFlags) apply(have *shoalv1.HealthCheck) (*shoalv1.HealthCheck, error) {
	given := h.Command != "" || h.Interval != 0 || h.Timeout != 0 || h.Retries != 0 || h.StartPeriod != 0 || h.StartInterval != 0
	switch {
	case h.none && given:
		return nil, errors.New("--no-healthcheck can't be combined with other --health flags")
	case h.none:
		return nil, nil
	case !given:
		return have, nil
	}
	var was spec.HealthCheck
	if have != nil {
		was = *api.ToHealthCheck(have)
	}
	is := spec.HealthCheck{
		Command: cmp.Or(spec.Text(h.Command), was.Command), Interval: cmp.Or(h.Interval, was.Interval), Timeout: cmp.Or(h.Timeout, was.Timeout),
		StartPeriod: cmp.Or(h.StartPeriod, was.StartPeriod), StartInterval: cmp.Or(h.StartInterval, was.StartInterval), Retries: cmp.Or(h.Retries, was.Retries),
	}
	if h.Command == "" {
		is.Exec = was.Exec
	}
	checked := is
	checked.Command = cmp.Or(is.Command, "the image's") // without an image the managers refuse that
	if err := checked.Validate(); err != nil {
		return nil, err
	}
	return api.HealthCheck(&is), nil
}
