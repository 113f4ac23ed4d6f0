package control

import (
	"net/netip"
	"time"

	"github.com/shoalnet/shoal/internal/feature/mesh/distance"
	"github.com/shoalnet/shoal/spec"
)

// meshHeartbeat is Raft's timeouts and its leader's lease on a manager in the mesh. It outlasts two retransmissions at
// a round trip of 200 ms. It isn't measured, because Raft can't change the lease while it runs. And it is shorter
// than the repair of a way, because an election replaces no task, while a long wait for one would end single writers.
const meshHeartbeat = 2 * time.Second

// raftTimers returns the timeouts of Raft for a manager at an address. A confirmed leadership still counts only for a
// part of Heartbeat, because another manager may be outside of the mesh.
func (t Tuning) raftTimers(self netip.Addr) (heartbeat, election, lease time.Duration) {
	if !spec.InMesh(self) {
		return t.Heartbeat, t.Election, t.Heartbeat * 2 / 3
	}
	heartbeat = max(t.Heartbeat, meshHeartbeat)
	return heartbeat, max(t.Election, heartbeat), heartbeat
}

// among returns the timers for judging some nodes. With the mesh, a node isn't down while its way may be under repair.
func (t Tuning) among(nodes []spec.Node) Tuning {
	if distance.AnyMeshed(nodes) {
		t.DownAfter = max(t.DownAfter, distance.Down)
		t.DownRegardless = max(t.DownRegardless, t.DownAfter)
	}
	return t
}

// lookTime returns how long the machine at an address may take to answer the leader.
func lookTime(a netip.Addr) time.Duration {
	if spec.InMesh(a) {
		return 2 * lookInterval
	}
	return lookInterval
}
