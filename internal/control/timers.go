package control

import (
	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/control/internal/rafttimers"
	"github.com/shoalnet/shoal/spec"
)

// newTimers gives Raft's configuration the usual timers, and returns the keeper that fits them from then on.
func newTimers(cfg ManagerConfig, rc *raft.Config, f *fsm, t *transport) *rafttimers.Keeper {
	rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout = cfg.Tuning.raftTimers(cfg.Node.Addr)
	rc.CommitTimeout = rafttimers.UsualCommit
	return rafttimers.New(rafttimers.Config{
		Self: rc.LocalID, Log: cfg.Log,
		Usual: rafttimers.Timers{Heartbeat: rc.HeartbeatTimeout, Election: rc.ElectionTimeout, Lease: rc.LeaderLeaseTimeout, Commit: rc.CommitTimeout},
		Doubted: func(id raft.ServerID, leads bool) bool {
			return leads && t.hungUp(string(id)) || cfg.Liveness()[string(id)] != spec.PeerAlive
		},
		Knock: rafttimers.Knocker(cfg.Moved), Deliver: rafttimers.DeliverTo(t.consume),
	})
}
