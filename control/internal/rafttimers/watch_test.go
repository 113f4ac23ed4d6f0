package rafttimers

import (
	"context"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

func (c *cluster) followers() []*manager {
	return slices.DeleteFunc(slices.Clone(c.all), func(m *manager) bool { return m.raft.State() == raft.Leader })
}

// byHand ends a manager's loop, and returns a watch for the test's own looks.
func (m *manager) byHand() *watch {
	m.stop()
	synctest.Wait()
	return &watch{Keeper: m.keeper, raft: m.raft, ports: map[raft.ServerID]*port{}}
}

// timers returns the timers that a manager's Raft has.
func (m *manager) timers() Timers {
	c := m.keeper.settings.get()
	return Timers{c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout, c.CommitTimeout}
}

// TestStalledFollowerBlamesNobody: the leader's heartbeats and its port's answers may be waiting for the follower's own
// process. So only the looks that come on time count against the leader.
func TestStalledFollowerBlamesNobody(t *testing.T) {
	const stall = 3 * time.Second
	for late, blames := range map[time.Duration]bool{stall: false, lookEvery + time.Millisecond: false, lookEvery: true, 0: true} {
		run(t, true, func(t *testing.T, c *cluster) {
			m := c.followers()[0]
			w := m.byHand()
			c.cut(m, Silent)
			time.Sleep(stall)
			for range knockMisses {
				if !w.look(t.Context(), late) {
					t.Errorf("%s late: the follower has no doubt, so its next look comes late too", late)
				}
			}
			if got := m.raft.ReloadableConfig().HeartbeatTimeout; (got < quietBeat) != blames {
				t.Errorf("%s late: the follower waits %s for its leader, want a short time: %v", late, got, blames)
			}
		})
	}
}

func TestTimersOfACalmCluster(t *testing.T) {
	for quiet, leader := range map[bool]Timers{
		true:  {quietBeat, quietBeat, patience, quietCommit},
		false: {usual.Heartbeat, usual.Election, patience, usual.Commit},
	} {
		run(t, quiet, func(t *testing.T, c *cluster) {
			follower := Timers{2 * patience, 2 * patience, patience, usual.Commit}
			if got := c.leader().timers(); got != leader || c.followers()[0].timers() != follower {
				t.Errorf("quiet %v: got %v and %v, want %v for the leader and %v for a follower", quiet, got, c.followers()[0].timers(), leader, follower)
			}
		})
	}
}

func TestLeaderSearchesAMissingManager(t *testing.T) {
	run(t, true, func(t *testing.T, c *cluster) {
		m := c.leader()
		index := m.raft.LastIndex()
		c.cut(c.followers()[0], Refused)
		time.Sleep(2 * patience)
		if got, want := m.timers(), (Timers{searchBeat, searchBeat, patience, usual.Commit}); got != want || c.leader() != m {
			t.Errorf("got %v, want the same leader with %v", got, want)
		}
		if got := m.raft.LastIndex() - index; got != 1 {
			t.Errorf("the leader has made %d entries, want one that ends the long wait for a commit", got)
		}
	})
}

func TestElectionsTakeLongerOnASlowMachine(t *testing.T) {
	run(t, true, func(t *testing.T, c *cluster) {
		const late = 600 * time.Millisecond
		m := c.followers()[0]
		c.cut(m, Silent)
		until(t, func() bool { return m.raft.State() == raft.Candidate })
		w := m.byHand()
		for _, more := range []time.Duration{0, time.Second} { // a single stall counts for nothing
			time.Sleep(time.Second)
			w.look(t.Context(), late)
			if got, want := m.timers(), (Timers{usual.Heartbeat + more, usual.Election + more, patience + delayTimes*late, usual.Commit}); got != want {
				t.Errorf("got %v, want %v", got, want)
			}
		}
	})
}

// TestNewManagerCanBootstrap: Raft refuses to bootstrap with a lease above the heartbeat's timeout.
func TestNewManagerCanBootstrap(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		m := &manager{c: &cluster{}, id: "0"}
		_, m.InmemTransport = raft.NewInmemTransport("0")
		m.start(t, nil, true)
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m.keeper.Run(ctx, m.raft)
		if err := m.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: m.id, Address: m.LocalAddr()}}}).Error(); err != nil {
			t.Error(err)
		}
		_ = m.raft.Shutdown().Error()
	})
}

func TestLeaderResignsOnEvidence(t *testing.T) {
	failed := func(ago time.Duration) func() calls {
		return func() calls { return calls{time.Now().Add(-ago), true} }
	}
	heard := func(ago time.Duration) func() calls {
		return func() calls { return calls{answered: time.Now().Add(-ago)} }
	}
	for name, k := range map[string]struct {
		of               int // followers
		calls            func() calls
		port             Answer
		doubted, resigns bool
	}{
		"failed calls":             {2, failed(time.Second), Refused, false, true},
		"calls that hang":          {2, heard(2 * time.Second), Refused, false, true},
		"a pause, and other signs": {2, heard(time.Second), Refused, true, true},
		"a pause":                  {2, heard(time.Second), Refused, false, false},
		"answers within the lease": {2, failed(usual.Lease / 2), Refused, false, false},
		"ports that answer":        {2, failed(time.Second), Open, false, false},
		"one missed knock":         {2, failed(time.Second), Silent, false, false},
		"a minority":               {1, failed(time.Second), Refused, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			run(t, true, func(t *testing.T, c *cluster) {
				m := c.leader()
				w := m.byHand()
				w.cfg.Doubted = func(raft.ServerID, bool) bool { return k.doubted }
				w.mu.Lock()
				for i, follower := range c.followers() {
					w.calls[follower.id] = calls{answered: time.Now()}
					if i < k.of {
						w.calls[follower.id] = k.calls()
						follower.port.Store(int32(k.port))
					}
				}
				w.mu.Unlock()
				w.look(t.Context(), 0)
				if resigned := m.raft.State() != raft.Leader; resigned != k.resigns {
					t.Errorf("the leader has resigned: %v, want %v", resigned, k.resigns)
				}
			})
		})
	}
}
