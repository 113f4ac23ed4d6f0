package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// ConvergeRun is [Client.Converge] for a job whose run the last change of s has begun. It fails unless that run succeeds.
func (c *Client) ConvergeRun(ctx context.Context, s *shoalv1.Service, show func(Convergence)) error {
	t := NewTracker(s)
	t.run = api.ToRuns(s.GetRuns()).Newest().Revision
	return c.converge(ctx, s, t, show)
}

// lookAtRuns is Look for a job with a schedule. Such a job is as wanted at once, unless the tracker awaits a run.
func (t *Tracker) lookAtRuns(s *shoalv1.Service, tasks []*shoalv1.Task) (Convergence, error) {
	name := s.GetSpec().GetName()
	if t.run == 0 {
		next := "the schedule is paused"
		if s.GetNextRunMs() != 0 {
			next = "next run at " + RunTime(s, s.GetNextRunMs())
		}
		return Convergence{Line: name + ": " + next, Done: true, Faults: s.GetFaults()}, nil
	}
	runs := api.ToRuns(s.GetRuns()).Last
	i := slices.IndexFunc(runs, func(r spec.Run) bool { return r.Revision == t.run })
	if i < 0 {
		return Convergence{}, fmt.Errorf("job %s no longer has the result of this run: see 'shoal svc ps %[1]s'", name)
	}
	switch run := runs[i]; run.Result {
	case spec.RunRunning:
		running, _, _, why := progress(ofRevision(s, tasks))
		if running > 0 {
			why = "" // such as that a task listens on no port
		}
		return Convergence{Line: fmt.Sprintf("%s: %d/%d complete, %d running", name, s.GetCompleted(), s.GetToComplete(), running),
			Reason: oneLine(why), Busy: running > 0}, nil
	case spec.RunSucceeded:
		return Convergence{Line: name + ": the run has succeeded", Done: true}, nil
	default:
		return Convergence{}, fmt.Errorf("the run of job %s has %s: %s: see 'shoal svc logs %[1]s'", name, run.Result, oneLine(run.Message))
	}
}

// RunTime returns an instant, in Unix milliseconds, as the clocks in the time zone of a job's schedule show it.
func RunTime(s *shoalv1.Service, ms int64) string {
	zone, err := time.LoadLocation(s.GetScheduleZone())
	if err != nil {
		zone = time.UTC
	}
	return strings.Replace(time.UnixMilli(ms).In(zone).Format("2006-01-02 15:04:05 MST"), ":00 ", " ", 1)
}

// JobProblem returns what is wrong with a job, and what to do: it has failed and isn't retried, or its run holds up
// its schedule. It returns "" for a healthy job, and for other services. tasks are its own, with those that have ended.
func JobProblem(s *shoalv1.Service, tasks []*shoalv1.Task) (text, hint string) {
	name, runs := s.GetSpec().GetName(), api.ToRuns(s.GetRuns())
	hint = fmt.Sprintf("see its output with 'shoal svc logs %s', and run it again with %s", name, advice.RunJob.For(name))
	run, failed := runs.Failure()
	lost := slices.IndexFunc(tasks, func(t *shoalv1.Task) bool { return Lost(t) && t.GetHeld() != "" })
	switch {
	case lost >= 0 && s.GetSpec().GetMode() == spec.ModeReplicatedJob:
		return fmt.Sprintf("job %s has lost task %s with its node", name, tasks[lost].GetName()), tasks[lost].GetHeld()
	case s.GetOverrunMs() != 0:
		return fmt.Sprintf("job %s has run since %s, and so got no run at %s", name, RunTime(s, runs.Newest().Started), RunTime(s, s.GetOverrunMs())),
			fmt.Sprintf("check it with 'shoal svc ps %s'; %s stops it and begins anew", name, advice.ReplaceReplicas.For(name))
	case failed:
		return fmt.Sprintf("job %s has failed in its run of %s: %s", name, RunTime(s, run.Started), oneLine(run.Message)), hint
	case runs != nil && s.GetScheduleZone() == "":
		return fmt.Sprintf("job %s doesn't run, because the leader can't read its schedule or time zone", name), "see the leader's log"
	case runs == nil && s.GetCompleted() < s.GetToComplete():
		if last := GivenUp(s, tasks); len(last) > 0 {
			why := cmp.Or(Reason(last[0]), last[0].GetStatus().GetState())
			return fmt.Sprintf("job %s has failed, and isn't retried: %s: %s", name, last[0].GetName(), oneLine(why)), hint
		}
	}
	return "", ""
}

// resting returns the tasks of a timer that wait for their next run. A service with clients is no timer.
func resting(s *shoalv1.Service, tasks []*shoalv1.Task) (waiting []*shoalv1.Task) {
	if s.GetSpec().GetRestartDelayMs() < spec.TimerDelay.Milliseconds() || len(s.GetPorts())+len(s.GetSpec().GetRoutes()) > 0 {
		return nil
	}
	last, _ := slots(slices.DeleteFunc(slices.Clone(tasks), func(t *shoalv1.Task) bool { return !Ended(t) }))
	for _, t := range tasks {
		before := last[t.GetSlot()].GetStatus()
		if !Ended(t) && t.GetNode() == "" && t.GetNotBeforeMs() != 0 && !isUnplaced(t) &&
			before.GetState() == spec.TaskComplete.String() && !before.GetListened() {
			waiting = append(waiting, t)
		}
	}
	return waiting
}

// unhealthyStart returns a task that has never been healthy, and runs on because nothing would restart it, or nil.
func unhealthyStart(tasks []*shoalv1.Task) *shoalv1.Task {
	for _, t := range tasks {
		starting := t.GetDesired() == spec.DesiredRunning && t.GetStatus().GetState() == spec.TaskStarting.String()
		if starting && t.GetStatus().GetHealth() == spec.HealthUnhealthy {
			return t
		}
	}
	return nil
}
