package rafttimers

import (
	"context"
	"io"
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

// alone runs a test with a manager that is in no cluster yet, and whose keeper doesn't run.
func alone(t *testing.T, test func(*testing.T, *manager)) {
	t.Helper()
	bubbletest.Run(t, func(t *testing.T) {
		m := &manager{c: &cluster{}, id: "0"}
		_, m.InmemTransport = raft.NewInmemTransport("0")
		m.start(t, nil)
		defer func() { _ = m.raft.Shutdown().Error() }()
		test(t, m)
	})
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
		run(t, func(t *testing.T, c *cluster) {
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
	leader := Timers{quietBeat, quietBeat, patience, quietCommit}
	run(t, func(t *testing.T, c *cluster) {
		follower := Timers{2 * patience, 2 * patience, patience, usual.Commit}
		if got := c.leader().timers(); got != leader || c.followers()[0].timers() != follower {
			t.Errorf("got %v and %v, want %v for the leader and %v for a follower", got, c.followers()[0].timers(), leader, follower)
		}
	})
}

func TestLeaderSearchesAMissingManager(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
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
	run(t, func(t *testing.T, c *cluster) {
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
	alone(t, func(t *testing.T, m *manager) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		m.keeper.Run(ctx, m.raft)
		if err := m.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: m.id, Address: m.LocalAddr()}}}).Error(); err != nil {
			t.Error(err)
		}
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
			run(t, func(t *testing.T, c *cluster) {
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
				if k.of == 1 && len(w.ports) > 0 {
					t.Error("the leader has knocked, though it has its majority")
				}
				if resigned := m.raft.State() != raft.Leader; resigned != k.resigns {
					t.Errorf("the leader has resigned: %v, want %v", resigned, k.resigns)
				}
			})
		})
	}
}

// TestReloadKeepsTheTimers: Raft's own ReloadConfig refuses a lease above the heartbeat's timeout, as this leader has it.
func TestReloadKeepsTheTimers(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		m := c.leader()
		was := m.timers()
		want := m.raft.ReloadableConfig()
		want.TrailingLogs, want.SnapshotInterval, want.SnapshotThreshold = 7, time.Hour, 9
		if err := m.keeper.Reload(m.raft, func(c *raft.ReloadableConfig) { *c = want }); err != nil {
			t.Fatal(err)
		}
		if m.keeper.Reload(m.raft, func(c *raft.ReloadableConfig) { c.SnapshotInterval = 0 }) == nil {
			t.Error("Reload has accepted a setting that Raft refuses")
		}
		if got := m.raft.ReloadableConfig(); got != want || m.timers() != was {
			t.Errorf("got %+v and %v, want %+v and %v", got, m.timers(), want, was)
		}
	})
}

func TestKeeperBeforeItsFirstLook(t *testing.T) {
	alone(t, func(t *testing.T, m *manager) {
		err := m.keeper.Reload(m.raft, func(c *raft.ReloadableConfig) { c.TrailingLogs = 7 })
		if got := m.raft.ReloadableConfig().TrailingLogs; err != nil || got != 7 {
			t.Errorf("got %d trailing logs and %v, want 7", got, err)
		}
		m.keeper.Called("1", 1, 0, nil)
		if got := m.keeper.now; got != usual {
			t.Errorf("got %v, want %v", got, usual)
		}
	})
}

// TestEntryEndsTheQuiet: followers must learn of the entry's commit in the usual time.
func TestEntryEndsTheQuiet(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		m := c.leader()
		m.keeper.Called(c.followers()[0].id, 1, 0, nil)
		for _, want := range []time.Duration{usual.Commit, usual.Commit, quietCommit} {
			if got := m.timers().Commit; got != want {
				t.Errorf("got a CommitTimeout of %s, want %s", got, want)
			}
			time.Sleep(calmAfter * 3 / 4)
		}
	})
}

func TestWhenAManagerIsSilent(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		for _, k := range []struct {
			doubted bool
			longest time.Duration // pause that is no silence
		}{{false, 1750 * time.Millisecond}, {true, usual.Heartbeat / 3}} {
			w := watch{Keeper: New(Config{Usual: usual, Doubted: func(raft.ServerID, bool) bool { return k.doubted }})}
			if heard := time.Now().Add(-k.longest); w.isSilent("1", heard) || !w.isSilent("1", heard.Add(-1)) {
				t.Errorf("%+v: the silence doesn't begin after that pause", k)
			}
		}
	})
}

// TestFollowersTakeTurns: followers that stand for election at one moment would split the vote.
func TestFollowersTakeTurns(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		watches := map[*manager]*watch{}
		for _, m := range c.followers() {
			watches[m] = m.byHand()
		}
		c.cut(c.leader(), Refused)
		for m := range watches {
			m.DisconnectAll() // so that the first one's candidacy doesn't reach the second
		}
		time.Sleep(2 * time.Second)
		for m, w := range watches {
			began := time.Now()
			w.look(t.Context(), 0)
			if took, want := time.Since(began), time.Duration(slices.Index(c.all, m))*turn; took != want {
				t.Errorf("manager %s has waited %s, want %s", m.id, took, want)
			}
		}
	})
}

func TestOnlyTheFirstFailedCallWakes(t *testing.T) {
	k := New(Config{Usual: usual})
	for i, call := range []struct {
		err   error
		wakes bool
	}{{nil, false}, {io.EOF, true}, {io.EOF, false}, {nil, false}, {io.EOF, true}} {
		k.Called("1", 0, 0, call.err)
		if woken := len(k.wake) > 0; woken != call.wakes {
			t.Errorf("call %d has woken the loop: %v, want %v", i, woken, call.wakes)
		}
		k.wake = make(chan struct{}, 1)
	}
}

// TestNewLeaderIsNotCalm: the followers must soon hear of the election, and of what is committed.
func TestNewLeaderIsNotCalm(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		m := c.leader()
		m.byHand().look(t.Context(), 0) // the first look of an office
		if got := m.timers(); got.Heartbeat != searchBeat || got.Commit != usual.Commit {
			t.Errorf("got %v, want the shorter timers", got)
		}
	})
}
