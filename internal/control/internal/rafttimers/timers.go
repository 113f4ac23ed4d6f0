// Package rafttimers fits Raft's timers to what a manager knows of the others.
//
// An election is dear, so it needs evidence. While a manager has a leader, its timers are long: the leader sends few
// heartbeats, and a slow one keeps its office. They become short when the leader's port no longer answers, or when the
// leader has been silent for longer than the delays that this manager has measured explain. A leader gives up in the same
// way, when most managers are gone. Raft is safe with any timers, and none is shorter than the usual ones.
package rafttimers

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/delay"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
)

const (
	// quietBeat is the leader's HeartbeatTimeout in a calm cluster. Raft sends heartbeats a tenth to a fifth of that apart.
	quietBeat = 7500 * time.Millisecond
	// searchBeat takes its place while a manager is missing. Raft calls that one again within half of it.
	searchBeat = 1500 * time.Millisecond
	// quietCommit is CommitTimeout while the log stands still.
	quietCommit = 5 * time.Second
	// calmAfter is how long the leader keeps the shorter timers after an entry, a failure or its election.
	calmAfter = 2 * time.Second

	// A manager whose port answers may be silent for patience, and delayTimes its delay more, up to patienceMost.
	// That leaves time for an election within the default lease of single writers.
	patience, patienceMost = 5 * time.Second, 13 * time.Second
	delayTimes             = 10

	lookEvery, lookInDoubt = 500 * time.Millisecond, 50 * time.Millisecond
	// turn keeps followers from standing for election at the same moment.
	turn = 75 * time.Millisecond
)

// UsualCommit is how late followers learn, with nothing else to be told, that an entry is committed. Only the leader
// answers anybody, and an entry of its own tells a follower of all before it.
const UsualCommit = 200 * time.Millisecond

// Timers are those of raft.Config.
type Timers struct{ Heartbeat, Election, Lease, Commit time.Duration }

// Config is what a Keeper needs of its manager.
type Config struct {
	Self  raft.ServerID
	Usual Timers
	// Doubted reports whether there is another sign that a manager is gone than Raft's silence.
	Doubted func(id raft.ServerID, leads bool) bool
	// Knock tries a manager's port.
	Knock func(context.Context, raft.Server) Answer
	// Deliver hands this manager's Raft a request, as if another had sent it.
	Deliver func(context.Context, *raft.AppendEntriesRequest)
	Log     *slog.Logger
}

// Keeper keeps the timers of one Raft.
type Keeper struct {
	cfg  Config
	wake chan struct{} // size 1

	mu       sync.Mutex
	settings *settings // nil: the timers stay as they are
	now      Timers
	delays   delay.Peak
	entries  time.Time // when the leader last sent some
	failure  time.Time // of the last call, or the beginning of the office
	calls    map[raft.ServerID]calls
}

// calls are those that a leader has made to one manager.
type calls struct {
	answered time.Time
	failed   bool // the last one
}

// New returns a Keeper for a Raft that has the usual timers.
func New(cfg Config) *Keeper {
	return &Keeper{cfg: cfg, wake: make(chan struct{}, 1), now: cfg.Usual, calls: map[raft.ServerID]calls{}}
}

// Called takes the result of a call that this manager has made as the leader.
func (k *Keeper) Called(to raft.ServerID, entries int, took time.Duration, err error) {
	now := time.Now()
	k.mu.Lock()
	defer k.mu.Unlock()
	if err != nil {
		if !k.calls[to].failed {
			leader.Wake(k.wake)
		}
		k.calls[to], k.failure = calls{k.calls[to].answered, true}, now
		return
	}
	k.calls[to] = calls{answered: now}
	if entries == 0 {
		k.delays.Note(took, now)
		return
	}
	// Raft reads the timer that tells of the commit as soon as this call returns.
	k.entries = now
	t := k.now
	t.Commit = k.cfg.Usual.Commit
	k.set(t)
}

// Reload is Raft's ReloadConfig, for other settings than the timers.
func (k *Keeper) Reload(r *raft.Raft, change func(*raft.ReloadableConfig)) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	was := r.ReloadableConfig()
	want := was
	switch change(&want); {
	case want == was:
		return nil
	case k.settings == nil:
		return r.ReloadConfig(want)
	}
	return k.settings.reload(want)
}

// set gives Raft other timers. k.mu is held.
func (k *Keeper) set(t Timers) {
	if k.settings == nil || t == k.now {
		return
	}
	if err := k.settings.set(t); err != nil {
		k.cfg.Log.Warn("can't change Raft's timers", "error", err)
		return
	}
	k.now = t
}

// Run keeps the timers until ctx ends.
func (k *Keeper) Run(ctx context.Context, r *raft.Raft) {
	s, err := settingsOf(r)
	if err != nil {
		k.cfg.Log.Warn("Raft keeps its short timers, so a slow leader is replaced", "error", err)
		return
	}
	k.mu.Lock()
	k.settings = s
	k.mu.Unlock()
	w := watch{Keeper: k, raft: r, ports: map[raft.ServerID]*port{}}
	sleep.Loop(ctx, k.wake, func(late time.Duration) time.Duration {
		wait := sleep.UntilBeat(lookEvery)
		if w.look(ctx, late) {
			return lookInDoubt
		}
		return wait
	})
}

// watch is the state of Run.
type watch struct {
	*Keeper
	raft  *raft.Raft
	ports map[raft.ServerID]*port

	leads     bool
	followed  raft.ServerID // as a follower
	overdue   time.Duration // of the leader's next heartbeat, at the last look
	impatient bool          // the timers are short, though Raft still has a leader
	own       delay.Gauge
}

// look sets the timers once, and reports whether a manager is in doubt.
func (w *watch) look(ctx context.Context, late time.Duration) (doubt bool) {
	now := time.Now()
	w.own.Note(late, now)
	w.mu.Lock()
	w.delays.Note(late, now)
	wait := delay.Stretch(max(patience, w.cfg.Usual.Heartbeat), w.delays.At(now), delayTimes, patienceMost)
	w.mu.Unlock()
	// Elections take longer on a slow machine. The lease is always long, so that a new leader has it from the start.
	t, slow := w.cfg.Usual, 2*w.own.At(now).Truncate(lookEvery/2)
	t.Heartbeat, t.Election, t.Lease = t.Heartbeat+slow, t.Election+slow, wait.Truncate(lookEvery)
	servers := w.raft.GetConfiguration().Configuration().Servers
	leads := w.raft.State() == raft.Leader
	if leads {
		t, doubt = w.lead(ctx, t, servers)
	} else {
		t, doubt = w.follow(ctx, t, servers, late > lookEvery)
	}
	if w.leads = leads; len(servers) == 0 {
		t = w.cfg.Usual // BootstrapCluster checks them
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	if leads && time.Since(w.entries) > calmAfter && time.Since(w.failure) > calmAfter {
		t.Commit = quietCommit
	}
	w.set(t)
	return doubt
}

// lead returns a leader's timers.
func (w *watch) lead(ctx context.Context, t Timers, servers []raft.Server) (_ Timers, doubt bool) {
	w.mu.Lock()
	if !w.leads {
		w.failure, w.followed = time.Now(), ""
	}
	missing := time.Since(w.failure) < calmAfter
	made, slept := maps.Clone(w.calls), w.now.Commit == quietCommit
	w.mu.Unlock()
	var voters, silent []raft.Server
	for _, s := range servers {
		if s.Suffrage == raft.Voter {
			voters = append(voters, s)
		}
		if c := made[s.ID]; s.Suffrage == raft.Voter && s.ID != w.cfg.Self && (c.failed || w.isSilent(s.ID, c.answered)) {
			silent = append(silent, s)
		}
	}
	if missing && slept {
		// Only an entry ends Raft's wait, and a manager that starts anew must hear what is committed.
		w.raft.Barrier(lookInDoubt)
	}
	beat := quietBeat
	if missing {
		beat = searchBeat
	}
	t.Heartbeat = max(t.Heartbeat, beat)
	t.Election = max(t.Election, t.Heartbeat)
	if doubt = 2*len(silent) >= len(voters) && len(silent) > 0; !doubt {
		silent = nil
	}
	recent := func(s raft.Server) bool { return time.Since(made[s.ID].answered) < w.cfg.Usual.Lease }
	if 2*w.gone(ctx, silent) >= len(voters) && doubt && !slices.ContainsFunc(silent, recent) {
		w.resign(ctx)
	}
	return t, doubt
}

// resign ends this manager's office. Raft would look at a shorter lease only when the long one is over. But it follows
// whoever sends a heartbeat of its term, and a heartbeat without a sender leaves it without a leader.
func (w *watch) resign(ctx context.Context) {
	w.cfg.Log.Warn("most managers are unreachable; giving up the leadership")
	w.cfg.Deliver(ctx, &raft.AppendEntriesRequest{RPCHeader: raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax}, Term: w.raft.CurrentTerm()})
}

// isSilent reports whether a manager, last heard at a time, should have spoken since.
func (w *watch) isSilent(id raft.ServerID, heard time.Time) bool {
	silence := time.Since(heard)
	return silence > w.gap() || silence > w.cfg.Usual.Heartbeat/3 && w.cfg.Doubted(id, id == w.followed)
}

// gap returns the longest time between two heartbeats that is no delay.
func (w *watch) gap() time.Duration {
	return max(quietBeat/5, w.cfg.Usual.Heartbeat/5) + w.cfg.Usual.Heartbeat/3
}

// follow returns the timers of a manager that doesn't lead. One that was stalled may not have read its messages yet.
func (w *watch) follow(ctx context.Context, t Timers, servers []raft.Server, stalled bool) (_ Timers, doubt bool) {
	addr, id := w.raft.LeaderWithID()
	heard := w.raft.LastContact()
	overdue := time.Since(heard) - w.gap()
	if id == w.followed && overdue < w.overdue {
		w.mu.Lock()
		w.delays.Note(w.overdue, time.Now())
		w.mu.Unlock()
	}
	if w.followed, w.overdue = id, overdue; id == "" {
		clear(w.ports)
		return t, false
	}
	var silent []raft.Server
	if doubt = w.isSilent(id, heard); doubt && !stalled {
		silent = append(silent, raft.Server{ID: id, Address: addr})
	}
	if w.gone(ctx, silent) > 0 || len(silent) > 0 && time.Since(heard) > t.Lease {
		if !w.impatient {
			rank := slices.IndexFunc(servers, func(s raft.Server) bool { return s.ID == w.cfg.Self })
			sleep.For(ctx, time.Duration(rank)*turn)
		}
		w.impatient = true
		return t, true
	}
	w.impatient = false
	t.Heartbeat = max(quietBeat, 2*t.Lease) // this loop ends the wait, and Raft's own timer is the last resort
	t.Election = t.Heartbeat
	return t, doubt
}
