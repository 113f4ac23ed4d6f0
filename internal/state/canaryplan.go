package state

import (
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// During a canary the scheduler sees each version as a service of its own, with its own spec, slots and tasks. So
// restarts, drains and scaling need no rules for canaries. Both versions use the same numbers for their slots: after
// a promotion a slot has an old and a new task, as in the middle of an update.

// version returns a service as one of its versions sees it. That is the service itself if it has no canary, and
// otherwise a copy for reading, with the same tasks.
func (v *service) version(canary bool) *service {
	if !v.Canary.Active() {
		return v
	}
	out := *v
	out.tasks = slices.DeleteFunc(slices.Clone(v.tasks), func(t *task) bool { return v.InCanary(t.ID) != canary })
	if c := v.Canary; canary {
		out.isCanary, out.Spec, out.rev = true, *c.Spec, c.Revision
		if n := out.Spec.Replicas; n > 0 { // no replica gets more than it would without a canary
			out.Spec.Replicas = max(1, (n*c.Target+99)/100)
		}
	}
	return &out
}

// oldVersion and newVersion return the two versions.
func (v *service) oldVersion() *service { return v.version(false) }
func (v *service) newVersion() *service { return v.version(true) }

// versionOf returns the version of its service that a task belongs to; nil for a standalone task.
func (s *State) versionOf(t *task) *service {
	v := s.services[t.Service]
	if v == nil {
		return nil
	}
	return v.version(v.InCanary(t.ID))
}

// tagged returns a new task's ID with the end that its version needs.
func (v *service) tagged(id string) string {
	if v.isCanary {
		return id[:len(id)-tagLength] + v.Canary.Tag
	}
	for other := 'a'; v.InCanary(id); other++ { // by chance
		id = id[:len(id)-1] + string(other)
	}
	return id
}

// versions plans for a service and its canary. The canary's turn comes when the old version needs nothing, so that
// each sees where the other's tasks are.
func (p *planner) versions(v *service) {
	had := len(p.ops)
	if p.service(v.oldVersion()); !v.Canary.Active() || len(p.ops) > had {
		return
	}
	losing := slices.ContainsFunc(v.tasks, func(t *task) bool { return p.lost[t] }) // getsShare still counts these
	if p.service(v.newVersion()); len(p.ops) == had && !losing && p.s.getsShare(v) {
		p.op(ScheduleOp{Kind: OpUpdate, Service: v.ID, ServiceVersion: v.Version, State: spec.CanaryRunning, Canary: true})
	}
}

// getsShare reports whether a canary that is starting has the replicas for its share. With fewer, it could be
// overloaded.
func (s *State) getsShare(v *service) bool {
	r := s.canaryReplicas(v)
	return v.Canary.Active() && v.Canary.State == spec.CanaryStarting && r.Running >= r.Desired
}

// giveShare carries out that a canary gets its share.
func (s *State) giveShare(v *service) bool {
	if !s.getsShare(v) {
		return false
	}
	c := *v.Canary
	c.State, c.Percent = spec.CanaryRunning, c.Target
	s.announce(v, &c)
	return true
}

// listens reports whether a service has replicas that listen. Those of its canary then have to listen, too.
func (v *service) listens() bool {
	return slices.ContainsFunc(v.tasks, func(t *task) bool { return t.Live() && t.Status.Listened })
}

// CanaryReplicas counts the replicas of a canary's present spec.
type CanaryReplicas struct {
	Desired   int
	Running   int
	Preparing int // their nodes are at work, as with pulling an image
	// Unplaced says why one of them has no node; empty: all have one.
	Unplaced string
}

// CanaryReplicas returns the counts of a service's canary; zeros without an active one.
func (s *State) CanaryReplicas(serviceID string) CanaryReplicas {
	if v := s.services[serviceID]; v != nil {
		return s.canaryReplicas(v)
	}
	return CanaryReplicas{}
}

func (s *State) canaryReplicas(v *service) (r CanaryReplicas) {
	if !v.Canary.Active() {
		return r
	}
	v = v.newVersion()
	if r.Desired = v.Spec.Replicas; v.Spec.Global() {
		r.Desired = len(s.homes(v))
	}
	for _, t := range v.tasks {
		switch {
		case !t.Live() || t.rev != v.rev:
		case running(t):
			r.Running++
		case t.Status.State == spec.TaskPreparing:
			r.Preparing++
		case t.Node == "" && t.NotBefore == 0:
			r.Unplaced = t.Status.Message
		}
	}
	return r
}

// InCanary reports whether a task belongs to its service's canary, or to one that was just rolled back.
func (s *State) InCanary(t spec.Task) bool {
	v := s.services[t.Service]
	return v != nil && v.InCanary(t.ID)
}
