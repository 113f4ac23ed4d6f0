package control

import (
	"net/netip"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/spec"
)

func TestSilenceInTheMesh(t *testing.T) {
	var tune Tuning
	tune.defaults()
	now := time.Unix(1000, 0)
	for _, k := range []struct {
		leader, other string
		limit         time.Duration
	}{
		{"10.0.0.1", "10.0.0.2", 3 * time.Second},
		{"10.0.0.1", "240.85.0.2", 10 * time.Second},
		{"240.85.0.1", "10.0.0.2", 10 * time.Second},
	} {
		nodes := []spec.Node{
			{ID: "a", Status: spec.NodeReady, Addr: netip.MustParseAddr(k.leader)},
			{ID: "b", Status: spec.NodeReady, Addr: netip.MustParseAddr(k.other)},
		}
		for down, silent := range []time.Duration{k.limit, k.limit + time.Millisecond} {
			seen := func(string) time.Time { return now.Add(-silent) }
			if got := judge(nodes, "a", seen, map[string]spec.Liveness{"b": spec.PeerDead}, nil, now, tune.among(nodes)); len(got) != down {
				t.Errorf("%s, silent to %s for %s: %v", k.other, k.leader, silent, got)
			}
		}
	}
}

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
