package onleader

import (
	"slices"
	"time"

	"github.com/shoalnet/shoal/internal/feature/jobs"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

const (
	// missedAfter is how late a run can start until its time counts as missed.
	missedAfter = time.Minute
	// bootTime is how long a new leader holds back the runs that were missed in an outage. The services that these need
	// are probably starting, too. A change of the leader takes less than electionTime.
	bootTime, electionTime = 30 * time.Second, 10 * time.Second
	// After a step back of the clock, a job waits for the former time for clockSkew at most. If it could otherwise repeat
	// a time of the day, it waits for longestWait at most.
	clockSkew, longestWait = time.Minute, 24 * time.Hour
)

// step returns what a job needs now, and false if it needs nothing. led is how long this manager has been the leader
// without a step of its clock.
func step(j *state.ScheduledJob, times jobs.Times, now time.Time, led time.Duration) (state.StepJob, bool) {
	c := state.StepJob{Service: j.ID, Version: j.Version, Was: j.Runs.Passed, Passed: j.Runs.Passed, Now: now.UnixMilli()}
	passed := time.UnixMilli(c.Passed)
	if passed.Sub(now) > waitAfterStep(j, times, now) {
		c.Passed = c.Now
		return c, true
	}
	if next := times.Next(passed); j.Spec.Paused() || next.IsZero() || next.After(now) {
		return c, j.Ended
	}
	at := times.Last(passed, now)
	switch overlap := j.Spec.ScheduleOverlap; {
	case slices.ContainsFunc(j.Runs.Last, func(r spec.Run) bool { return r.For == at.UnixMilli() }):
	case j.Busy && overlap == spec.ScheduleSkip, now.Sub(at) > missedAfter && j.Spec.ScheduleMissed == spec.ScheduleSkip:
		c.Skip = true
	case j.Busy && overlap != spec.ScheduleReplace, led < bootTime && now.Sub(at) > led+electionTime:
		return c, j.Ended
	default:
		c.Start = true
	}
	c.Passed = at.UnixMilli()
	return c, true
}

// waitAfterStep returns the largest step back of the clock that a job waits out.
func waitAfterStep(j *state.ScheduledJob, times jobs.Times, now time.Time) time.Duration {
	last := j.Runs.Last
	forgets := len(last) == state.KeptRuns && last[len(last)-1].Started > now.UnixMilli()
	if times.Fixed() && forgets {
		return longestWait
	}
	return clockSkew
}

// Check returns an error if a spec has a schedule or a time zone that can't be read.
func Check(sp spec.ServiceSpec) error {
	if !sp.Scheduled() {
		return nil
	}
	_, err := jobs.Parse(sp.Schedule, sp.ScheduleTimezone)
	return err
}

// Outlook is what a job's schedule has ahead. Its times are in Unix milliseconds, and 0 if there is none.
type Outlook struct {
	Next int64 // in the past while its run has to wait
	// Overrun is the first time of the schedule that has come during the present run.
	Overrun int64
	Zone    string
}

// OutlookOf returns the zero value for a service without a schedule.
func OutlookOf(v *spec.Service, now time.Time) (o Outlook) {
	if v.Runs == nil {
		return o
	}
	times, err := jobs.Parse(v.Spec.Schedule, v.Spec.ScheduleTimezone)
	if err != nil {
		return o
	}
	o.Zone = times.Zone().String()
	if next := times.Next(time.UnixMilli(v.Runs.Passed)); !next.IsZero() && !v.Spec.Paused() {
		o.Next = next.UnixMilli()
	}
	if run := v.Runs.Newest(); run.Result == spec.RunRunning {
		if next := times.Next(time.UnixMilli(run.Started)); !next.IsZero() && now.Sub(next) > missedAfter {
			o.Overrun = next.UnixMilli()
		}
	}
	return o
}
