package control

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/raft"
)

func TestRaftTimers(t *testing.T) {
	var tune Tuning
	tune.defaults()
	for addr, lease := range map[string]time.Duration{"10.0.0.1": 500 * time.Millisecond, "240.85.0.1": 2 * time.Second} {
		c := raft.DefaultConfig()
		c.LocalID = "a"
		c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = tune.raftTimers(netip.MustParseAddr(addr))
		if err := raft.ValidateConfig(c); err != nil || c.LeaderLeaseTimeout != lease {
			t.Errorf("%s: the lease is %s, want %s: %v", addr, c.LeaderLeaseTimeout, lease, err)
		}
	}
}
