package control

import (
	"context"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"slices"
	"strconv"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/base/levels"
	"github.com/shoalnet/shoal/internal/base/sleep"
	usersleader "github.com/shoalnet/shoal/internal/feature/users/onleader"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/peer"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// Manager is one member of the raft cluster.
type Manager struct {
	cfg   ManagerConfig
	log   *slog.Logger
	fsm   *fsm
	raft  *raft.Raft
	store *store
	host  *leader.Host

	trans *transport

	parts   leader.Parts
	service *service
	voting  *voting
	levels  *levelKeeper

	mu         sync.Mutex
	leadership context.Context // of the current term as leader; nil: not leader, or not ready
	verified   time.Time       // when leadership was last confirmed by a majority
}

// NewManager opens raft, which waits to be added by a leader, or for Bootstrap, when
// it has no configuration yet. Its error is a *StoreLostError when this node may not
// vote from what it has; see store.go.
func NewManager(cfg ManagerConfig) (*Manager, error) {
	cfg.Tuning.defaults()
	if cfg.Liveness == nil {
		cfg.Liveness = func() map[string]spec.Liveness { return nil }
	}
	if cfg.Resolvers == nil {
		cfg.Resolvers = func() []netip.Addr { return nil }
	}
	if cfg.HostRoutes == nil {
		cfg.HostRoutes = func() []netip.Prefix { return nil }
	}
	if cfg.Disk == nil {
		cfg.Disk = diskwatch.New(cfg.DataDir, "")
	}
	m := &Manager{cfg: cfg, log: cfg.Log, fsm: newFSM(cfg.Log)}
	clock := add(m, leader.NewClock(replica{m}, &m.fsm.times, cfg.Log))
	m.host = &leader.Host{Store: clock, Now: clock.Now, Reports: leader.NewReports(m.fsm.read, cfg.Liveness, cfg.Tuning.FirstReports),
		Log: cfg.Log}
	wakeVoters := make(chan struct{}, 1)
	var err error
	if m.store, err = openStore(cfg); err != nil {
		return nil, err
	}
	if err := removeUnfinished(cfg.DataDir); err != nil {
		cfg.Log.Warn("can't remove unfinished copies of the managers' log", "error", err)
	}
	m.store.residue = &m.fsm.residue
	if !m.store.erasedBefore(newestSnapshot(m.store.snaps).index) {
		m.fsm.residue.doubt()
	}
	logger := raftLogger(cfg.Log)
	ready := make(chan struct{})
	once := func(of func() uint64) func() uint64 {
		return func() uint64 {
			select {
			case <-ready:
				return of()
			default:
				return maxIndex // not known yet: raft may call before it is made
			}
		}
	}
	m.trans = newTransport(cfg.RaftListener.Borrow(), cfg.Peer, m.address(), logger, m.admit, once(func() uint64 { return m.raft.CurrentTerm() }),
		once(func() uint64 { return m.raft.LastIndex() }), func() { leader.Wake(wakeVoters) }, ready)
	m.trans.dialer.moved, m.trans.screen = cfg.Moved, m.screenFloor
	m.trans.guard = newGuard(cfg, m.trans, func() *raft.Raft { return m.raft })
	rc := raft.DefaultConfig()
	rc.LocalID = raft.ServerID(cfg.Node.ID)
	m.trans.timers = newTimers(cfg, rc, m.fsm, m.trans)
	rc.SnapshotThreshold, rc.SnapshotInterval = snapshotEntries, 2*time.Minute
	rc.Logger = logger
	// What is replicated was just written: it is not read from the disk again.
	cached, err := raft.NewLogCache(logCached, m.store)
	if err != nil {
		m.trans.Close()
		m.store.Close()
		return nil, fmt.Errorf("start raft: %w", err)
	}
	m.raft, err = raft.NewRaft(rc, floorFSM{m.fsm, m.store, cached}, cached, m.store, m.store.snapshots(), m.trans)
	if err != nil {
		m.trans.Close()
		m.store.Close()
		if why := m.fsm.unread(); why != nil {
			err = fmt.Errorf("%w: %w", err, why)
		}
		return nil, fmt.Errorf("start raft: %w", err)
	}
	m.buildParts(wakeVoters)
	close(ready)
	return m, nil
}

// admit tells whether a caller may speak raft with this manager: with a
// manager's certificate, while the node list has it as one, and while it is in
// raft's configuration. A call without a command is the connection itself.
//
// A manager that was away may find that all others were replaced meanwhile, and
// its configuration names none of them. So, while it hears of no leader, it lets
// one that the node list does not rule out bring it up to date, which a vote or
// a transfer of leadership does not. Once it hears of that one, it goes on with it:
// else each heartbeat that is let in would shut out the entries that are behind.
func (m *Manager) admit(c peer.Caller, cmd any) error {
	c, err := m.cfg.Peer.Again(c)
	if err != nil {
		return err
	}
	if err := peer.IsManager(c); err != nil || cmd == nil {
		return err
	}
	servers := m.raft.GetConfiguration().Configuration().Servers
	if len(servers) == 0 || slices.ContainsFunc(servers, func(s raft.Server) bool { return string(s.ID) == c.ID }) {
		return nil
	}
	_, leader := m.raft.LeaderWithID()
	switch cmd.(type) {
	case *raft.AppendEntriesRequest, *raft.InstallSnapshotRequest:
		if (leader == "" || string(leader) == c.ID) && m.raft.State() != raft.Leader {
			return nil
		}
	}
	return fmt.Errorf("%s is not in the Raft configuration", c)
}

// Standing is what the managers' node list says, as far as this manager has it;
// see [peer.Standing]. The index is 0 while the list is empty, as it is after the log's first command: the first node
// must not conclude that it was removed.
func (m *Manager) Standing(id string) (role string, index uint64) {
	if r := m.fsm.roles.Load(); r != nil && len(r.of) > 0 {
		role, index = r.of[id], r.index
	}
	return role, index
}

func (m *Manager) address() raft.ServerAddress {
	return raft.ServerAddress(net.JoinHostPort(m.cfg.Node.Addr.String(), strconv.Itoa(m.cfg.Node.ControlPort)))
}

// Bootstrap makes this manager the first of a new cluster. Run must be running.
func (m *Manager) Bootstrap(ctx context.Context, c state.Cluster, trust *state.Trust) (spec.Node, error) {
	err := m.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{{ID: raft.ServerID(m.cfg.Node.ID), Address: m.address()}}}).Error()
	if err != nil {
		return spec.Node{}, fmt.Errorf("create the cluster: %w", err)
	}
	ctx, cancel := context.WithTimeout(ctx, 30*time.Second)
	defer cancel()
	for !m.IsLeader() {
		select {
		case <-ctx.Done():
			return spec.Node{}, fmt.Errorf("create the cluster: Raft elected no leader: %w", ctx.Err())
		case <-time.After(5 * time.Millisecond):
		}
	}
	first := &state.InitCluster{Cluster: c, DefaultNetwork: spec.NewID(), HostRoutes: m.cfg.HostRoutes(), Trust: trust, Level: m.cfg.Node.Level}
	first.GuideSubnet(append(m.cfg.Resolvers(), m.cfg.Node.Addr))
	if _, err := m.Propose(ctx, state.Command{InitCluster: first}); err != nil {
		return spec.Node{}, err
	}
	n := m.cfg.Node
	n.Created = time.Now().UnixMilli()
	if info, ok := m.cfg.Peer.Credentials().Info(); ok {
		n.PublicKey, n.CertEnd, n.CertRoot = m.cfg.Peer.Credentials().PublicKey(), info.Until.UnixMilli(), info.Root
	}
	r, err := m.Propose(ctx, state.Command{UpsertNode: &state.UpsertNode{Node: n}})
	if err != nil {
		return spec.Node{}, err
	}
	return *r.Node, nil
}

// Run leads while this manager is the leader, and shuts raft down when ctx ends.
func (m *Manager) Run(ctx context.Context) error {
	ctx, end := context.WithCancel(ctx)
	var wg, timers, eraser sync.WaitGroup
	timers.Go(func() { m.trans.timers.Run(ctx, m.raft) })
	timers.Go(func() { m.trans.guard.Run(ctx) })
	timers.Go(func() { m.service.WatchMajority(ctx) })
	eraser.Go(func() { m.keepErased(ctx) })
	defer timers.Wait()
	defer end()
	lead := func() context.CancelFunc {
		lctx, cancel := context.WithCancel(ctx)
		wg.Go(func() { m.lead(lctx) })
		return cancel
	}
	stop := func() {}
	defer func() {
		stop()
		wg.Wait()
		m.store.end()
		if err := m.raft.Shutdown().Error(); err != nil {
			m.log.Error("Raft shutdown failed", "error", err)
		}
		end()
		eraser.Wait() // it uses the store
		m.trans.Close()
		m.store.Close()
	}()
	var marked mark
	tick := time.NewTicker(markInterval)
	defer tick.Stop()
	defer func() { m.keepMark(marked) }()
	stopLogins := m.fsm.logins.follow(m.raft)
	defer stopLogins()
	for {
		select {
		case <-ctx.Done():
			return nil
		case <-tick.C:
			marked = m.keepMark(marked)
			m.followSettings()
		case leader, ok := <-m.raft.LeaderCh(): // keeps the latest notice for whoever comes late
			if !ok {
				return nil
			}
			stop()
			wg.Wait()
			stop = func() {}
			if leader {
				stop = lead()
			}
		}
	}
}

// Stuck is why this manager applies nothing more of the log, a *StuckError; nil when it
// does.
func (m *Manager) Stuck() error { return m.fsm.standing() }

// lead is one term as leader.
func (m *Manager) lead(ctx context.Context) {
	// Everything that earlier terms committed must be applied before anybody
	// is answered.
	var term uint64 // not later than that of the barrier
	for {
		term = m.raft.CurrentTerm()
		err := m.raft.Barrier(proposeTimeout).Error()
		if err == nil {
			break
		}
		if ctx.Err() != nil || m.raft.State() != raft.Leader {
			return
		}
		m.log.Debug("waiting to replay the log", "error", err)
		sleep.For(ctx, leaderRetry) // a barrier fails at once while leadership is being transferred
	}
	ctx, end := m.trans.guard.Office(ctx, term)
	defer end()
	if ctx.Err() != nil {
		return
	}
	if err := m.Stuck(); err != nil {
		// Another may be able to.
		m.log.Warn("elected as leader, but can't lead", "error", err)
		for ctx.Err() == nil && m.raft.State() == raft.Leader {
			if err := m.raft.LeadershipTransfer().Error(); err != nil {
				sleep.For(ctx, m.cfg.Tuning.Election)
			}
		}
		return
	}
	m.parts.Begin(term)
	m.host.Reports.Begin()
	defer m.host.Reports.End()
	m.mu.Lock()
	m.leadership, m.verified = ctx, time.Now()
	m.mu.Unlock()
	m.log.Info("became leader")
	defer func() {
		m.mu.Lock()
		m.leadership = nil
		m.mu.Unlock()
		m.log.Info("lost leadership")
	}()
	if m.levels.reachLowest(ctx) {
		m.parts.Lead(ctx)
	}
}

// Leader is the leader's node ID and control address; empty while unknown.
func (m *Manager) Leader() (id, addr string) {
	a, i := m.trans.guard.Leader()
	return string(i), string(a)
}

// IsLeader tells whether this manager leads and has applied all that was
// committed before.
func (m *Manager) IsLeader() bool {
	_, ok := m.term()
	return ok
}

func (m *Manager) term() (context.Context, bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.leadership, m.leadership != nil && m.leadership.Err() == nil
}

// Term is term once a majority has confirmed it, for a stream that ends with it.
func (m *Manager) sureTerm() (context.Context, error) {
	if err := m.verify(); err != nil {
		return nil, err
	}
	term, ok := m.term()
	if !ok {
		return nil, leader.NotLeader()
	}
	return term, nil
}

// Propose puts a command through raft and returns what the state made of it.
func (m *Manager) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	if !m.IsLeader() {
		return state.Result{}, leader.NotLeader()
	}
	// A quiet leader may not know yet that it has no majority. It must not log a change that it can only leave open.
	servers, lately := m.raft.GetConfiguration().Configuration().Servers, time.Now().Add(-m.cfg.Tuning.Heartbeat*2/3)
	if term := m.raft.CurrentTerm(); !m.trans.followers.majoritySince(servers, m.cfg.Node.ID, term, lately) && !m.confirm(term) {
		return state.Result{}, leader.NotLeader()
	}
	call, note := leader.CallOf(ctx), c.Request
	bare := m.host.Level() < levels.Lowest // the log of an older release may have no place for a call's ID and audit entry
	if !bare {
		c.Request = call.Request(note)
	}
	if a := leader.ActOf(ctx); a != nil {
		c = c.Hiding(a.Private)
		if c.RecordAudit == nil {
			c.Deploy = a.Deploy
		}
	}
	level, err := m.levels.allowed(c)
	if err != nil {
		return state.Result{}, err
	}
	if !bare {
		c = usersleader.Audited(ctx, c)
	}
	b, err := state.Encode(c.Stamped(level))
	if err != nil {
		return state.Result{}, leader.Error(err)
	}
	var f raft.ApplyFuture
	err = submit(ctx, m.trans.guard, func(timeout time.Duration) raft.Future {
		f = m.raft.Apply(b, timeout)
		return f
	})
	if err != nil {
		return state.Result{}, err
	}
	r, ok := f.Response().(state.Result)
	if !ok {
		return r, connect.NewError(connect.CodeInternal, fmt.Errorf("unexpected answer of the state machine: %T", f.Response()))
	}
	if call.Applied(r); call == nil && note != nil {
		r.Note = note.Note
	}
	return r, leader.ErrorOf(r)
}

// Verify makes sure that this manager still leads before a read. A confirmation
// holds for half of the time in which no other could have been elected.
func (m *Manager) verify() error {
	if !m.IsLeader() {
		return leader.NotLeader()
	}
	m.mu.Lock()
	fresh := time.Since(m.verified) < m.cfg.Tuning.Heartbeat/3
	m.mu.Unlock()
	if fresh && m.raft.State() == raft.Leader { // a leader that hands over is replaced without that time
		return nil
	}
	at := time.Now()
	if !m.confirm(m.raft.CurrentTerm()) {
		return leader.NotLeader()
	}
	m.mu.Lock()
	m.verified = at
	m.mu.Unlock()
	return nil
}

// confirm asks the voters whether this manager still leads in a term. Raft alone also counts answers to earlier
// requests, which a leader that was paused finds when it goes on.
func (m *Manager) confirm(term uint64) bool {
	at := time.Now()
	for pause := time.Duration(0); ; pause = min(2*pause+time.Millisecond/2, m.cfg.Tuning.Heartbeat/10) {
		time.Sleep(pause)
		if !m.trans.guard.Verify(term) {
			return false
		}
		if m.trans.followers.majoritySince(m.raft.GetConfiguration().Configuration().Servers, m.cfg.Node.ID, term, at) {
			return true
		}
		if time.Since(at) > proposeTimeout {
			return false
		}
	}
}

// Handler serves the Control service. On a manager that does not lead every call
// fails with CodeUnavailable.
func (m *Manager) Handler() http.Handler {
	_, h := rpc.NewControlHandler(m.service, peer.CompressLarge(), connect.WithReadMaxBytes(state.MaxCommand),
		connect.WithInterceptors(m.service.Interceptor(), peer.Owner{}, known{m.cfg.Node}))
	return m.levels.delaying(h)
}

// replica implements leader.Store.
type replica struct{ m *Manager }

func (r replica) Read(fn func(*state.State))     { r.m.fsm.read(fn) }
func (r replica) Changed() <-chan struct{}       { return r.m.fsm.next() }
func (r replica) Leads() bool                    { return r.m.IsLeader() }
func (r replica) Verify() error                  { return r.m.verify() }
func (r replica) Term() (context.Context, error) { return r.m.sureTerm() }

func (r replica) Propose(ctx context.Context, c state.Command) (state.Result, error) {
	return r.m.Propose(ctx, c)
}
