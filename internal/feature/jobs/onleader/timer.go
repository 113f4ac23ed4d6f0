// Package onleader starts the runs of jobs with a schedule, notes their results, and exports the metrics of jobs.
package onleader

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/jobs"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
)

// Timer is the leader's part for jobs.
type Timer struct{ h *leader.Host }

// New returns a Timer.
func New(h *leader.Host) Timer { return Timer{h} }

// schedule is a schedule's text with its time zone.
type schedule struct{ text, zone string }

// Lead implements leader.Runner. It reads the time of day in each second, and so notices a step of the clock.
func (t Timer) Lead(ctx context.Context) {
	var all []state.ScheduledJob
	var index uint64
	began := time.Now()
	looked := began
	var parsed map[schedule]jobs.Times
	for sleep.Beat(ctx, time.Second) {
		now := time.Now()
		if now.Round(0).Sub(looked)-now.Sub(looked) > electionTime {
			began = now // the clock has jumped ahead, and may return
		}
		looked = now
		stale := false
		t.h.Read(func(st *state.State) {
			stale = st.Index() != index
			if stale {
				index, all = st.Index(), state.ScheduledJobs(st)
			}
		})
		if stale {
			parsed = t.parse(all, parsed)
		}
		for i := range all {
			if times, ok := parsed[schedule{all[i].Spec.Schedule, all[i].Spec.ScheduleTimezone}]; ok {
				t.advance(ctx, &all[i], times, time.Since(began))
			}
		}
	}
}

// parse returns the times of the jobs. It takes them from known, if that has them.
func (t Timer) parse(all []state.ScheduledJob, known map[schedule]jobs.Times) map[schedule]jobs.Times {
	out := make(map[schedule]jobs.Times, len(known))
	for i := range all {
		sp := &all[i].Spec
		key := schedule{sp.Schedule, sp.ScheduleTimezone}
		if times, ok := known[key]; ok {
			out[key] = times
		} else if times, err := jobs.Parse(key.text, key.zone); err != nil {
			t.h.Log.Error("a job doesn't run, because this manager can't read its schedule", "service", sp.Name, "error", err)
		} else {
			out[key] = times
		}
	}
	return out
}

func (t Timer) advance(ctx context.Context, j *state.ScheduledJob, times jobs.Times, led time.Duration) {
	c, due := step(j, times, time.Now(), led)
	if !due {
		return
	}
	switch _, err := t.h.Propose(ctx, state.Command{StepJob: &c}); {
	case err != nil:
		t.h.Log.Debug("can't store a step of a job; retrying", "service", j.Spec.Name, "error", err)
	case c.Skip:
		t.h.Log.Info("a time of a job's schedule is skipped", "service", j.Spec.Name, "time", time.UnixMilli(c.Passed))
	}
}
