package state

import (
	"fmt"
	"slices"
	"time"

	"github.com/shoalnet/shoal/spec"
)

// clockSlack is how far ahead the clock of a former leader may have been, in milliseconds, for its times to count.
const clockSlack = 10_000

// replacedAt returns when the replica of a version, which is lost with a node, gets a successor. It returns 0 if the
// managers don't wait for the node. A loss that lies further ahead than the wait is long was noted by a wrong clock.
func replacedAt(n *node, v *service, t *task, now int64) int64 {
	if n == nil || n.Status != spec.NodeDown || n.Availability == spec.AvailabilityDrain || v == nil || t.rev != v.rev {
		return 0
	}
	lost, wait := t.ended, n.ReplaceAfter.Milliseconds()
	if t.Status.State != spec.TaskLost { // this plan marks it
		lost = now
	}
	if wait == 0 || lost > now+wait+clockSlack {
		return 0
	}
	return lost + wait
}

// Held says why the managers don't replace a replica yet, and when they will. It returns "" for other tasks.
func (s *State) Held(taskID string, now int64) string {
	t := s.tasks[taskID]
	if t == nil {
		return ""
	}
	if v := s.services[t.Service]; v != nil && s.mayWorkOn(v, t) {
		return s.lostText(v, t)
	}
	n := s.nodes[t.Node]
	if !wanted(t) || n == nil || assignable(n) {
		return ""
	}
	v := s.versionOf(t)
	switch {
	case v == nil || v.Spec.Job():
	case v.Spec.Global():
		if t.Live() && t.rev != v.rev && n.Status != spec.NodeDown {
			return fmt.Sprintf("runs an old version until %s, which %s, is active again", n.Name, unavailable(n))
		}
	case t.Status.State == spec.TaskLost && !slices.ContainsFunc(v.slot(t.Slot), (*task).Live):
		if left := time.Duration(replacedAt(n, v, t, now)-now) * time.Millisecond; left > 0 {
			return fmt.Sprintf("replaced in %s unless %s returns (--replace-after)", roundedUp(left), n.Name)
		}
	}
	return ""
}

// roundedUp rounds a wait so that its text changes seldom.
func roundedUp(d time.Duration) time.Duration {
	step := 5 * time.Second
	if d > time.Minute {
		step = time.Minute
	}
	return (d + step - 1).Truncate(step)
}
