package state

import (
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/spec"
)

// setStopped stops all replicas of a service, or starts them again. The service keeps its spec, its addresses and its data.
func (s *State) setStopped(v *service, stopped bool) Result {
	why := ""
	switch {
	case v.Stopped == stopped:
		return Result{Service: new(v.Service)}
	case v.Spec.Job():
		why = "it is a job: pause its schedule with 'shoal svc update --schedule-paused', or end its run with 'shoal kill'"
	case v.Spec.Attaches():
		why = "its containers belong to another program"
	case v.Canary.Active():
		why = "it has a canary: " + endCanaryFirst(v)
	case v.Update.Active() || v.Update.Paused():
		why = "its update is unfinished, so a start would roll out all of it: complete that, or roll it back"
	}
	if why != "" && stopped {
		return Result{Err: failf(ErrInvalid, "service %s can't be stopped, because %s", v.Spec.Name, why)}
	}
	v.Stopped = stopped
	s.renew(v)
	s.event("service", map[bool]string{true: "stop", false: "start"}[stopped], v.ID, v.Spec.Name)
	return Result{Service: new(v.Service)}
}

// whyStopped says why the scheduler stops a replica's task that hasn't ended by itself, or returns "".
func (s *State) whyStopped(t *task) string {
	v, n := s.versionOf(t), s.nodes[t.Node]
	if v == nil || s.rules < levels.V1_2 || t.Status.State.Ended() {
		return ""
	}
	switch {
	case v.Stopped:
		return "its service was stopped"
	case t.rev == 0:
		return "moved by a rebalance"
	case t.rev != v.rev && (v.Update.Back() || v.Restored):
		return "replaced by a rollback"
	case t.rev != v.rev && v.Spec.Job():
		return "replaced by another run"
	case t.rev != v.rev:
		return "replaced by an update"
	case s.drained(t) || s.mustStop(t):
		return "its node was drained"
	case !isReady(n):
		return "its node was down"
	case v.Update.Paused():
		return "its update was paused"
	case !s.stays(v, t):
		return "its node no longer suits it"
	}
	return "replaced by another task"
}

// endFor is end with the reason for users.
func (s *State) endFor(t *task, desired, why string) {
	if s.rules >= levels.V1_2 && t.Live() {
		t.endedFor = why
	}
	s.end(t, desired)
}

// EndedFor says why the managers have ended a replica's task, or returns "".
func (s *State) EndedFor(taskID string) string {
	if t := s.tasks[taskID]; t != nil {
		return t.endedFor
	}
	return ""
}

// checkOneOff refuses a service that claims to be a command of a service which isn't of its stack. The rules of networks take
// it for that service.
func (s *State) checkOneOff(sp spec.ServiceSpec) error {
	of := sp.Labels[spec.LabelOneOff]
	if of == "" || s.rules < levels.V1_2 {
		return nil
	}
	if v := s.serviceNamed(of); v == nil || spec.StackOf(v.Spec.Labels) != spec.StackOf(sp.Labels) {
		return failf(ErrInvalid, "service %s: its label %s names no service of its stack: remove the label", sp.Name, spec.LabelOneOff)
	}
	return nil
}

// LeftOneOffs returns the IDs of the services of single commands that have ended before a time. Their clients usually
// remove them.
func (s *State) LeftOneOffs(before int64) (ids []string) {
	for _, v := range s.services {
		if v.removed || v.Spec.Labels[spec.LabelOneOff] == "" || !v.Spec.Job() {
			continue
		}
		busy := v.Created > before
		for _, t := range v.tasks {
			runs := t.Live() && t.Node != ""
			busy = busy || runs || t.ended > before
		}
		if !busy {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

// dormant reports whether a service wants no tasks: a user has stopped it, or a rollback has restored a job without a run.
func (v *service) dormant() bool { return v.Restored || v.Stopped }
