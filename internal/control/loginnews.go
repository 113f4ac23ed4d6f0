package control

import (
	"sync"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/leader"
)

// loginNews wakes the open calls of users. The state's own bell would wake all of them for each report of a task.
type loginNews struct {
	mu      sync.Mutex
	changed leader.Bell
	stopped bool
}

func (n *loginNews) ring() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.changed.Ring()
}

// follow rings at each change of Raft's leader. stop rings for the end of the manager.
func (n *loginNews) follow(r *raft.Raft) (stop func()) {
	observer := raft.NewObserver(nil, false, func(o *raft.Observation) bool {
		if _, ok := o.Data.(raft.LeaderObservation); ok {
			n.ring()
		}
		return false
	})
	r.RegisterObserver(observer)
	n.ring() // the leader may have changed before
	return func() {
		r.DeregisterObserver(observer)
		n.mu.Lock()
		defer n.mu.Unlock()
		n.stopped = true
		n.changed.Ring()
	}
}
