package state

import (
	"cmp"
	"slices"

	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// A job with a schedule gets a new revision for each run, and never for a change of its spec. So a deploy neither
// starts a run nor stops one. Between two runs the planner creates no task. The leader alone reads the schedule, and
// proposes each step with the time that it has seen as passed, so that no time gets two runs.

// KeptRuns is how many runs a job remembers.
const KeptRuns = 10

// StepJob notes the end of a job's run, if that is over. It then lets a time of the schedule pass.
type StepJob struct {
	Service string `json:"service,omitempty" level:"28"` // ID
	// Version and Was are the service's version and its Runs.Passed. The step is refused if either has changed.
	Version uint64 `json:"version,omitempty" level:"28"`
	Was     int64  `json:"was,omitempty" level:"28"`
	Passed  int64  `json:"passed,omitempty" level:"28"`
	// Start begins a run for the time Passed, and Skip notes that it gets none.
	Start bool  `json:"start,omitempty" level:"28"`
	Skip  bool  `json:"skip,omitempty" level:"28"`
	Now   int64 `json:"now,omitempty" level:"28"` // Unix milliseconds, the leader's clock
}

// ScheduledJob is a job with a schedule, and how far its run is.
type ScheduledJob struct {
	spec.Service
	Busy  bool // it has a run or a task that goes on
	Ended bool // its run has a result that isn't noted yet
}

// ScheduledJobs returns the jobs that have a schedule, by ID.
func ScheduledJobs(s *State) (out []ScheduledJob) {
	for _, v := range s.services {
		if v.Runs != nil && !v.removed {
			run := jobRuns{s}.outcome(v)
			busy := run.Result == spec.RunRunning || v.unended() || len(s.lostAtWork(v)) > 0
			out = append(out, ScheduledJob{v.Service, busy, run != v.Runs.Newest()})
		}
	}
	slices.SortFunc(out, func(a, b ScheduledJob) int { return cmp.Compare(a.ID, b.ID) })
	return out
}

// runEnv is what jobRuns uses of the state.
type runEnv interface {
	partEnv
	Completed(serviceID string) (done, total int)
	stirService(v *service)
	lostAtWork(v *service) []*task
	lostText(v *service, t *task) string
	staysLost(v *service, t *task) bool
}

// jobRuns begins and ends the runs of jobs.
type jobRuns struct{ env runEnv }

func (j jobRuns) step(v *service, c *StepJob) Result {
	if v == nil || v.removed || v.Runs == nil || v.Version != c.Version || v.Runs.Passed != c.Was {
		return Result{Err: failf(ErrConflict, "job %s has changed in the meantime", c.Service)}
	}
	j.settle(v, c.Now)
	runs := *v.Runs
	runs.Passed = c.Passed
	if c.Skip {
		runs.Skipped = c.Passed
		j.env.event("service", "update", v.ID, v.Spec.Name, "run", "skipped")
	}
	v.Runs = &runs
	if c.Start {
		j.begin(v, c.Passed, c.Now)
	}
	return Result{}
}

// runNow begins a run that a user has asked for, also of a job without a schedule.
func (j jobRuns) runNow(v *service, now int64) error {
	switch name, lost := v.Spec.Name, j.env.lostAtWork(v); {
	case len(lost) > 0:
		return failf(ErrInvalid, "task %s is lost: %s", lost[0].Name, j.env.lostText(v, lost[0]))
	case !v.Spec.Job():
		return failf(ErrInvalid, "service %s is no job: %s restarts its replicas", name, advice.ReplaceReplicas.For(name))
	case v.scaledToZero():
		return failf(ErrInvalid, "job %s is scaled to 0: first run %s", name, advice.RunJobAgain.For(name))
	case (v.unended() || j.outcome(v).Result == spec.RunRunning) && v.Spec.ScheduleOverlap != spec.ScheduleReplace:
		return failf(ErrInvalid, "job %s still runs: wait for its end, or stop it and begin anew with %s", name,
			advice.ReplaceReplicas.For(name))
	}
	j.begin(v, 0, now)
	return nil
}

// begin gives a job a new revision. The planner then stops the tasks of the last run, and starts new ones.
func (j jobRuns) begin(v *service, scheduled, now int64) {
	if v.Runs != nil {
		j.settle(v, now)
		if run := v.Runs.Newest(); run.Result == spec.RunRunning {
			run.Result, run.Message = spec.RunStopped, "a user has started another run"
			if scheduled != 0 {
				run.Result, run.Message = spec.RunFailed, "it hadn't ended at the next time, whose run has replaced it"
			}
			j.note(v, run, now)
		}
		runs := *v.Runs
		run := spec.Run{Revision: j.env.Index(), For: scheduled, Started: now, Result: spec.RunRunning}
		runs.Last = append([]spec.Run{run}, runs.Last[:min(len(runs.Last), KeptRuns-1)]...)
		v.Runs = &runs
	}
	v.rev, v.Restored = j.env.Index(), false
	j.env.stirService(v)
	j.env.event("service", "update", v.ID, v.Spec.Name, "run", spec.RunRunning)
}

// settle notes the result of the newest run, if it has a new one.
func (j jobRuns) settle(v *service, now int64) {
	if run := j.outcome(v); run != v.Runs.Newest() {
		j.note(v, run, now)
	}
}

func (j jobRuns) note(v *service, ended spec.Run, now int64) {
	runs := *v.Runs
	ended.Ended = now
	if ended.Result == spec.RunSucceeded {
		runs.Succeeded = now
	}
	runs.Last = append([]spec.Run{ended}, runs.Last[1:]...)
	v.Runs = &runs
	j.env.event("service", "update", v.ID, v.Spec.Name, "run", ended.Result)
}

// outcome returns the newest run with the result that its tasks show.
func (j jobRuns) outcome(v *service) spec.Run {
	run := v.Runs.Newest()
	// A task that was lost with its node can turn out to have succeeded.
	revived := slices.ContainsFunc(v.tasks, func(t *task) bool { return t.ID == run.Task && t.done(v) })
	if run.Result != spec.RunRunning && !revived || v.unended() {
		return run
	}
	var failed []*task
	for _, t := range v.tasks {
		if !t.undone(v) {
			continue
		}
		if t.retried(v) && !revived && !j.env.staysLost(v, t) {
			return run
		}
		failed = append(failed, t)
	}
	if revived {
		run.Task, run.Message = "", ""
	}
	switch done, total := j.env.Completed(v.ID); {
	case done+len(failed) < total:
	case len(failed) > 0:
		t := failed[0]
		run.Result, run.Task, run.Message = spec.RunFailed, t.ID, t.Name+": "+cmp.Or(t.publicWhy(), t.Status.State.String())
	case run.Message != "": // see cutShort
		run.Result = spec.RunFailed
	case v.scaledToZero():
		run.Result, run.Message = spec.RunStopped, "the job was scaled to 0"
	case total == 0:
		run.Result, run.Message = spec.RunFailed, "no node is ready, active and within its constraints"
	default:
		run.Result = spec.RunSucceeded
	}
	return run
}

// follow brings a job's runs in line with its new spec. rev is the revision that it had with the spec old.
func (j jobRuns) follow(v *service, old spec.ServiceSpec, rev uint64, now int64) {
	sp := v.Spec
	if !sp.Scheduled() {
		v.Runs = nil
		return
	}
	v.rev = rev
	runs := *cmp.Or(v.Runs, &spec.Runs{})
	if v.Runs == nil && v.unended() {
		runs.Last = []spec.Run{{Revision: rev, Started: now, Result: spec.RunRunning}}
	}
	if old.Schedule != sp.Schedule || old.ScheduleTimezone != sp.ScheduleTimezone || old.Paused() {
		runs.Passed = max(runs.Passed, now) // earlier times weren't missed
	}
	v.Runs = &runs
}

// cutShort fails the run of a global job, if one of the tasks that lose their node hasn't ended.
func (v *service) cutShort(leaving []*task) {
	i := slices.IndexFunc(leaving, func(t *task) bool { return t.rev == v.rev && t.Live() })
	if i < 0 || v.Runs.Newest().Result != spec.RunRunning || !v.Spec.Global() {
		return
	}
	runs := *v.Runs
	runs.Last = slices.Clone(runs.Last)
	runs.Last[0].Message = leaving[i].Name + ": its node was drained or removed, or no longer meets the constraints"
	v.Runs = &runs
}

func (v *service) scaledToZero() bool { return !v.Spec.Global() && v.Spec.Replicas == 0 }

// unended reports whether a task of the service runs, or waits to.
func (v *service) unended() bool {
	return slices.ContainsFunc(v.tasks, func(t *task) bool { return !t.Status.State.Ended() })
}

// betweenRuns reports whether a job waits for the next time of its schedule.
func (v *service) betweenRuns() bool {
	return v.Runs != nil && v.Runs.Newest().Result != spec.RunRunning
}

// startsNothing reports whether a job with a schedule has no run, or waits for the tasks of a run that it has replaced.
func (v *service) startsNothing() bool {
	return v.betweenRuns() ||
		v.Runs != nil && slices.ContainsFunc(v.tasks, func(t *task) bool { return t.rev != v.rev && !t.Status.State.Ended() })
}
