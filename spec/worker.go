package spec

import (
	"slices"
	"strings"
)

// IsGuest reports whether a task is a running container that a worker has put on a network. role is that of its node.
func (t *Task) IsGuest(role, network string) bool {
	on := slices.ContainsFunc(t.Attachments, func(a Attachment) bool { return a.Network == network && a.Leaving == 0 })
	ofWorker := role == RoleWorker && (t.ByWorker || t.Spec.Owner.Foreign())
	return on && ofWorker && t.Live()
}

// HidesHost reports whether a container of a worker's Docker socket has a name with a dot, and lacks the mark ByWorker, which
// keeps such a name on its node. role is that of the task's node. A former manager can have such containers, and so can a
// node that has brought them at a join below levels.V1_2.
func (t *Task) HidesHost(role string) bool {
	unmarked := role == RoleWorker && t.Docker != "" && !t.ByWorker
	return unmarked && strings.Contains(t.Name+t.Spec.Hostname, ".")
}
