package rafttimers

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
)

var usual = Timers{Heartbeat: 750 * time.Millisecond, Election: 750 * time.Millisecond, Lease: 500 * time.Millisecond, Commit: UsualCommit}

// manager is a real Raft with a Keeper, on a network in memory.
type manager struct {
	*raft.InmemTransport
	c      *cluster
	id     raft.ServerID
	raft   *raft.Raft
	keeper *Keeper
	port   atomic.Int32 // an Answer
	stall  atomic.Int64 // each call of or to it takes so long
	stop   func()       // ends the loop of the keeper
}

type cluster struct {
	all   []*manager
	calls atomic.Int64
}

func (c *cluster) of(id raft.ServerID) *manager { return c.all[id[0]-'0'] }

func (m *manager) AppendEntriesPipeline(raft.ServerID, raft.ServerAddress) (raft.AppendPipeline, error) {
	return nil, raft.ErrPipelineReplicationNotSupported
}

func (m *manager) AppendEntries(id raft.ServerID, to raft.ServerAddress, args *raft.AppendEntriesRequest, resp *raft.AppendEntriesResponse) error {
	sent := time.Now()
	m.c.calls.Add(1)
	time.Sleep(time.Duration(m.stall.Load()))
	err := m.InmemTransport.AppendEntries(id, to, args, resp)
	m.keeper.Called(id, len(args.Entries), time.Since(sent), err)
	return err
}

type noState struct{}

func (noState) Apply(*raft.Log) any                 { return nil }
func (noState) Snapshot() (raft.FSMSnapshot, error) { return nil, io.EOF }
func (noState) Restore(io.ReadCloser) error         { return nil }

// run runs a test with three managers that have been calm for a while.
func run(t *testing.T, test func(*testing.T, *cluster)) {
	t.Helper()
	bubbletest.Run(t, func(t *testing.T) {
		c, servers := &cluster{}, []raft.Server(nil)
		for i := range 3 {
			m := &manager{c: c, id: raft.ServerID(fmt.Sprint(i))}
			_, m.InmemTransport = raft.NewInmemTransport(raft.ServerAddress(m.id))
			c.all, servers = append(c.all, m), append(servers, raft.Server{ID: m.id, Address: m.LocalAddr()})
		}
		ctx, cancel := context.WithCancel(t.Context())
		var wg sync.WaitGroup
		for _, m := range c.all {
			for _, other := range c.all {
				m.Connect(other.LocalAddr(), other.InmemTransport)
			}
			m.start(t, servers)
			keeping, stop := context.WithCancel(ctx)
			m.stop = stop
			wg.Go(func() { m.keeper.Run(keeping, m.raft) })
		}
		defer func() {
			cancel()
			wg.Wait()
			for _, m := range c.all {
				_ = m.raft.Shutdown().Error()
			}
		}()
		time.Sleep(20 * time.Second)
		test(t, c)
	})
}

func (m *manager) start(t *testing.T, servers []raft.Server) {
	t.Helper()
	m.keeper = New(Config{Self: m.id, Usual: usual, Log: slog.New(slog.DiscardHandler),
		Deliver: func(_ context.Context, req *raft.AppendEntriesRequest) {
			m.Connect(m.LocalAddr(), m.InmemTransport)
			_ = m.InmemTransport.AppendEntries(m.id, m.LocalAddr(), req, &raft.AppendEntriesResponse{})
		},
		Doubted: func(raft.ServerID, bool) bool { return false },
		Knock: func(_ context.Context, s raft.Server) Answer {
			answer := Answer(m.c.of(s.ID).port.Load())
			if answer == Silent || Answer(m.port.Load()) == Silent {
				time.Sleep(knockTime)
				return Silent
			}
			return answer
		}})
	rc, store, snaps := raft.DefaultConfig(), raft.NewInmemStore(), raft.NewInmemSnapshotStore()
	rc.LocalID, rc.Logger = m.id, hclog.NewNullLogger()
	rc.HeartbeatTimeout, rc.ElectionTimeout, rc.LeaderLeaseTimeout, rc.CommitTimeout = usual.Heartbeat, usual.Election, usual.Lease, usual.Commit
	var err error
	if len(servers) > 0 {
		err = raft.BootstrapCluster(rc, store, store, snaps, m, raft.Configuration{Servers: servers})
	}
	if err == nil {
		m.raft, err = raft.NewRaft(rc, noState{}, store, store, snaps, m)
	}
	if err != nil {
		t.Fatal(err)
	}
}

// leader returns the manager that leads in the highest term, or nil.
func (c *cluster) leader() (leader *manager) {
	for _, m := range c.all {
		if m.raft.State() == raft.Leader && (leader == nil || m.raft.CurrentTerm() > leader.raft.CurrentTerm()) {
			leader = m
		}
	}
	return leader
}

// cut takes a manager off the network. Its port gives an answer from then on.
func (c *cluster) cut(m *manager, answer Answer) {
	m.port.Store(int32(answer)) //nolint:gosec // one of three
	m.DisconnectAll()
	for _, other := range c.all {
		other.Disconnect(m.LocalAddr())
	}
}

func until(t *testing.T, done func() bool) time.Duration {
	t.Helper()
	began := time.Now()
	for !done() {
		if time.Sleep(10 * time.Millisecond); time.Since(began) > time.Minute {
			t.Fatal("timed out")
		}
	}
	return time.Since(began)
}

func TestSettings(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		if _, err := settingsOf(c.all[0].raft); err != nil {
			t.Fatal(err)
		}
		m := c.leader()
		if err := m.keeper.Reload(m.raft, func(c *raft.ReloadableConfig) { c.TrailingLogs = 7 }); err != nil {
			t.Fatal(err)
		}
		time.Sleep(time.Second)
		if got := m.raft.ReloadableConfig(); got.TrailingLogs != 7 || got.HeartbeatTimeout != quietBeat {
			t.Errorf("Raft has %+v", got)
		}
	})
}

func TestCalmLeaderIsQuiet(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		m, before := c.leader(), c.calls.Load()
		term := m.raft.CurrentTerm()
		time.Sleep(5 * time.Minute)
		if each := float64(c.calls.Load()-before) / 300; each < 1 || each > 2.5 || c.leader().raft.CurrentTerm() != term {
			t.Errorf("%.1f calls a second, want 1 to 2.5, and no election", each)
		}
		applied := m.raft.Apply(nil, 0)
		if err := applied.Error(); err != nil {
			t.Fatal(err)
		}
		for _, other := range c.all {
			if took := until(t, func() bool { return other.raft.AppliedIndex() >= applied.Index() }); took > time.Second {
				t.Errorf("a follower learned of a commit after %s", took)
			}
		}
	})
}

func TestSlowLeaderStays(t *testing.T) {
	run(t, func(t *testing.T, c *cluster) {
		m := c.leader()
		term := m.raft.CurrentTerm()
		for _, stall := range []time.Duration{2 * time.Second, 6 * time.Second, 0} { // the patience grows with the first
			m.stall.Store(int64(stall))
			time.Sleep(time.Minute)
		}
		if c.leader() != m || m.raft.CurrentTerm() != term {
			t.Errorf("term %d has become %d", term, m.raft.CurrentTerm())
		}
	})
}

// TestLeaderIsReplaced has no help from gossip, which shortens the first two cases. The limits allow for a split vote.
func TestLeaderIsReplaced(t *testing.T) {
	for answer, most := range map[Answer]time.Duration{Refused: 6 * time.Second, Silent: 6 * time.Second, Open: 9 * time.Second} {
		run(t, func(t *testing.T, c *cluster) {
			old := c.leader()
			c.cut(old, answer)
			if answer == Silent {
				if took := until(t, func() bool { return old.raft.State() != raft.Leader }); took > 3500*time.Millisecond {
					t.Errorf("a leader that is cut off gave up after %s", took)
				}
			}
			took := until(t, func() bool { return c.leader() != nil && c.leader() != old })
			if took > most || answer == Open && took < patience-quietBeat/5 {
				t.Errorf("port %d: a new leader after %s", answer, took)
			}
		})
	}
}
