package state

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"slices"

	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/diagnosis/advice"
	"github.com/shoalnet/shoal/spec"
)

// A change of a job starts a run only if it is a new definition. A rollback is none, and neither is a new version of a
// secret or a config. The same holds for a service whose program has run to its end, and isn't restarted.

// keptPrograms is how many completed programs a service remembers.
const keptPrograms = 4

// jobPast is what the managers remember of a job, or of a service whose program runs once, beyond its tasks.
type jobPast struct {
	// Waived is the number of the last task that was made before a user forced a run. No run waits for these tasks.
	Waived uint64 `json:"waived,omitempty" level:"30"`
	// Completed has the checksums of the last programs that have run to their end, the newest first.
	Completed []string `json:"completed,omitempty" level:"30"`
}

// programSum returns a checksum of what a task runs.
func programSum(t spec.TaskSpec) string {
	b, _ := json.Marshal([][]string{{t.Image}, t.Entrypoint, t.Command, t.Env}) // plain values: can't fail
	sum := sha256.Sum256(b)
	return hex.EncodeToString(sum[:8])
}

func (p *jobPast) noteCompleted(t spec.TaskSpec) {
	sum := programSum(t)
	others := slices.DeleteFunc(slices.Clone(p.Completed), func(o string) bool { return o == sum })
	p.Completed = append([]string{sum}, others[:min(len(others), keptPrograms-1)]...)
}

// beforeChange is how a service was before a change of its spec.
type beforeChange struct {
	spec      spec.ServiceSpec
	rev       uint64
	completed bool // it is no job, and all its replicas have run to their end
}

func (v *service) beforeChange() beforeChange {
	b := beforeChange{spec: v.Spec, rev: v.rev}
	if !v.Spec.Job() && !v.Spec.Restarts(spec.TaskComplete) {
		open := func(t *task) bool { return wanted(t) && !t.done(v) }
		b.completed = slices.ContainsFunc(v.tasks, wanted) && !slices.ContainsFunc(v.tasks, open)
	}
	return b
}

// decideRun decides whether a change that was just made starts a run. restore is set for a rollback.
func (s *State) decideRun(v *service, was beforeChange, restore bool) {
	if s.rules < levels.V1_2 || v.Canary.Active() {
		return
	}
	sp := v.Spec
	if was.completed {
		v.past.noteCompleted(was.spec.Task)
	}
	forced := sp.ForceUpdate > was.spec.ForceUpdate && !restore
	if forced && sp.Job() {
		v.past.Waived = s.seq
	}
	more := sp.Replicas > was.spec.Replicas
	redefined := !s.sameTemplate(withoutVersions(was.spec), withoutVersions(sp))
	wouldRun := redefined || more || was.spec.Scheduled()
	switch {
	case sp.Scheduled():
		v.Restored = false
	case sp.Restarts(spec.TaskComplete):
		s.setRestored(v, false)
	case wouldRun:
		runsOnce := sp.Job() || slices.Contains(v.past.Completed, programSum(sp.Task))
		s.setRestored(v, restore && runsOnce)
	case v.Restored || sp.Job() || was.completed:
		if !s.sameTemplate(was.spec, sp) {
			v.rev, v.Update = was.rev, nil
		}
	}
}

// setRestored begins or ends the time in which a service has no run. Earlier tasks don't count for what follows.
func (s *State) setRestored(v *service, restored bool) {
	if v.Restored || restored {
		v.Restored, v.rev = restored, s.index
	}
}

// withoutVersions returns a spec that names its secrets and configs, whatever their versions.
func withoutVersions(sp spec.ServiceSpec) spec.ServiceSpec {
	sp.Task = sp.Task.Clone()
	for _, refs := range [][]spec.BlobRef{sp.Task.Secrets, sp.Task.Configs} {
		for i := range refs {
			refs[i].ID = refs[i].Name
		}
	}
	return sp
}

// endRun plans for a service that a rollback has restored without a run.
func (p *planner) endRun(sv *servicePlan) {
	gone := map[int]bool{}
	for _, sp := range p.slots {
		gone[sp.slot] = sp.gone
	}
	for _, t := range sv.v.tasks {
		ends := p.lost[t] || gone[t.Slot]
		if wanted(t) && !ends && !p.full() {
			p.stop(t, "")
		}
	}
}

// completeUpdate ends an update or a rollback that has no replicas to replace.
func (p *planner) completeUpdate(sv *servicePlan) {
	sv.up.st = sv.v.Update
	switch {
	case !sv.up.st.Active():
	case sv.up.st.Back():
		p.turn(sv, spec.RollbackCompleted, "rollback completed", nil)
	default:
		p.turn(sv, spec.UpdateCompleted, "update completed", nil)
	}
}

// CheckStop refuses the stop or the removal of a task if the managers would answer it with another run.
func (q Data) CheckStop(ref string, remove bool) error {
	t, _ := q.p.s.task(ref) // the command reports an unknown task
	if t == nil || !wanted(t) {
		return nil
	}
	v := q.p.s.services[t.Service]
	if v == nil || t.rev != v.rev || v.betweenRuns() {
		return nil
	}
	name := v.Spec.Name
	lastAttempt := v.Spec.Job() && !v.Spec.Restarts(spec.TaskFailed)
	if t.Live() && lastAttempt {
		return failf(ErrInvalid, "task %s belongs to job %s, which would start it again: end it with 'shoal kill' or 'docker kill'", t.Name, name)
	}
	done := t.done(v) && !v.Spec.Restarts(spec.TaskComplete)
	givenUp := v.Spec.Job() && t.undone(v) && !t.retried(v)
	if done || givenUp && remove {
		return failf(ErrInvalid, "task %s shows that %s has run, and without it the program would run again: remove both with %s",
			t.Name, name, advice.RemoveService.For(name))
	}
	return nil
}
