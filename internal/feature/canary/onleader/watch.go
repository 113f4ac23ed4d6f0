package onleader

import (
	"time"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// storeEvery is how often the progress of a canary goes into the log. A new leader loses at most that much.
const storeEvery = 3 * time.Second

// lateReports is how old the traffic in a report can be.
const lateReports = 3 * time.Second

// Watcher follows the canaries for one leadership. The zero value is ready.
type Watcher struct {
	of map[string]*watch // by the service's ID
	// Waiting has the requests that wait for each task at the next Step.
	Waiting map[string]uint64
}

// watch is the progress of one canary, with what isn't stored yet.
type watch struct {
	round    uint64
	progress spec.CanaryProgress
	unstored time.Duration
	shared   time.Duration // for how long it has had its share
	ready    bool          // it had its share and a running replica at the last step
}

// Step adds the time that has passed and the counts of a [Tally] to all active canaries. It returns the commands that
// store their progress and carry out verdicts, and whether there is any canary.
func (w *Watcher) Step(s *state.State, passed time.Duration, counts map[string]spec.CanaryCounts) (
	out []state.JudgeCanary, active bool,
) {
	before := w.of
	w.of = nil
	for _, v := range s.Canaries() {
		if w.of == nil {
			w.of = map[string]*watch{}
		}
		x := before[v.ID]
		if x == nil || x.round != v.Canary.Round {
			x = &watch{round: v.Canary.Round, progress: v.Canary.Progress}
		}
		w.of[v.ID] = x
		if cmd, due := x.step(s, v, passed, counts, w.Waiting); due {
			out = append(out, cmd)
		}
	}
	return out, w.of != nil
}

func (x *watch) step(
	s *state.State, v spec.Service, passed time.Duration, counts map[string]spec.CanaryCounts, waiting map[string]uint64,
) (cmd state.JudgeCanary, due bool) {
	var oldWaiting, newWaiting uint64
	c, p, replicas := v.Canary, &x.progress, s.CanaryReplicas(v.ID)
	answered := p.Old.Answered
	p.Old.Failures, p.New.Failures = c.Progress.Old.Failures, c.Progress.New.Failures
	for _, t := range s.Tasks(state.TaskFilter{Service: v.ID, All: true}) {
		switch {
		case c.Percent == 0: // the versions are compared over the same time
		case !v.InCanary(t.ID):
			p.Old, oldWaiting = p.Old.Plus(counts[t.ID]), oldWaiting+waiting[t.ID]
		case s.TaskRevision(t.ID) == c.Revision:
			p.New, newWaiting = p.New.Plus(counts[t.ID]), newWaiting+waiting[t.ID]
		}
	}
	// The first reports can have answers from before the share.
	if x.shared += passed; c.Percent == 0 {
		x.shared = 0
	}
	if x.shared <= lateReports {
		p.Old.Answered = answered
	}
	if c.Auto > 0 && replicas.Desired > 0 {
		was := x.ready
		switch x.ready = c.State == spec.CanaryRunning && replicas.Running > 0; {
		case x.ready && was:
			p.Watched += passed
		case x.ready:
			p.Unready = 0
		case replicas.Preparing == 0:
			p.Unready += passed
		}
		cmd.Verdict, cmd.Reason = Judge(Case{CanaryProgress: *p, Auto: c.Auto, Start: c.Spec.ListenWithin(),
			OldWaiting: oldWaiting, NewWaiting: newWaiting,
			OldReplicas: s.Desired(v.ID), NewReplicas: replicas.Desired, LastFailure: c.Message, Unplaced: replicas.Unplaced})
	}
	if x.unstored += passed; cmd.Verdict == "" && (x.unstored < storeEvery || *p == c.Progress) {
		return cmd, false
	}
	x.unstored, cmd.Service, cmd.Round, cmd.Progress = 0, v.ID, c.Round, *p
	return cmd, true
}
