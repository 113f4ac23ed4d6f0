package report

import (
	"time"

	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/spec"
)

// Alone reports whether the node should restart a replica that has ended, because no manager responds, and after
// which delay. A report whose answer was lost may have told a manager all
// the same: what that one decided ends the task when it is heard of.
func (r *Reporter) Alone(t spec.Task, end spec.TaskStatus) (delay time.Duration, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	a := r.cfg.Assignment()
	if t.Service == "" || a == nil || !r.deserted() || r.acked[t.ID].State.Ended() {
		return 0, false
	}
	s := a.AllServices().Get(t.Service)
	if s == nil {
		return 0, false
	}
	sp := s.Spec
	allowed := sp.RestartMax == 0 || t.Attempt < sp.RestartMax
	if end.Cause.Code == cause.NodeRestarted {
		// A boot is no attempt. Meanwhile another node may have completed a job, or taken over from a standby.
		allowed = !sp.Job() && !sp.HasStandby()
	}
	if ok = sp.Restarts(end.State) && allowed; ok && r.withdraw != nil {
		r.withdraw() // a report that waits for a leader would have the replica replaced
	}
	return sp.RestartWaitAfter(end.State, t.Attempt+1), ok
}

// deserted reports whether no manager has answered for so long that the node acts without them. r.mu is held.
func (r *Reporter) deserted() bool {
	return r.silence() >= assignment.AloneAfter+r.cfg.Assignment().ReportEvery()-assignment.ReportInterval
}

// Unheard reports whether the managers don't get this node's reports: none has answered since the node started, or
// for several seconds.
func (r *Reporter) Unheard() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.answered.Equal(r.began) || r.deserted()
}

// Silence returns how long the managers have owed an answer.
func (r *Reporter) Silence() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.silence()
}

// silence leaves a rest out, unless the node has reported since. r.mu is held.
func (r *Reporter) silence() time.Duration {
	silence := time.Since(r.answered) - r.rest
	if !r.asked.IsZero() {
		silence = max(silence, min(time.Since(r.asked), time.Since(r.answered)))
	}
	return max(silence, 0)
}
