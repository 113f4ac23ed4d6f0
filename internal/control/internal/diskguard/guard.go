// Package diskguard keeps a manager whose disk fails from harming the others.
//
// Raft's loop writes to the disk, but its heartbeats don't. So a leader whose disk stalls would keep its office, and
// answer nobody. With a Guard it hands over, if the others have a majority without it. If they don't, it stays: it
// refuses changes, but still answers reads and renews leases. A follower whose disk stalls refuses at once what it would
// have to store, and no manager with a failing disk stands for election before the others.
package diskguard

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/leader"
)

const (
	// busy is how long an operation on the disk may take before the Guard no longer waits for Raft's loop.
	busy = 200 * time.Millisecond
	// lookEvery is the time between looks at Raft's state while the disk fails, and askEvery that between polls.
	lookEvery, askEvery = 100 * time.Millisecond, time.Second
)

// Sender calls other managers.
type Sender interface {
	AppendEntries(raft.ServerID, raft.ServerAddress, *raft.AppendEntriesRequest, *raft.AppendEntriesResponse) error
	RequestPreVote(raft.ServerID, raft.ServerAddress, *raft.RequestPreVoteRequest, *raft.RequestPreVoteResponse) error
	TimeoutNow(raft.ServerID, raft.ServerAddress, *raft.TimeoutNowRequest, *raft.TimeoutNowResponse) error
}

// Config is what a Guard needs of its manager.
type Config struct {
	Self raft.Server
	Name string // of the node
	Disk *diskwatch.Watch
	// Raft returns the manager's Raft. Only MayLead and MayStand are called before that exists.
	Raft func() *raft.Raft
	Send Sender
	// Match returns the last entry that a follower is known to have in a term.
	Match func(id raft.ServerID, term uint64) uint64
	Log   *slog.Logger
}

// Guard stands between one manager's Raft and the others.
type Guard struct {
	cfg   Config
	calls sync.WaitGroup // the heartbeats of Verify

	mu        sync.Mutex
	left      uint64             // the last term whose office this manager has given up
	endOffice context.CancelFunc // of the last Office
	stuck     error              // why this leader takes no changes
	changed   leader.Bell        // rings when left or stuck changes
	beating   map[raft.ServerID]bool
	closed    bool

	heard     raft.Server // a leader that Raft can follow only after a write
	heardTerm uint64
	heardAt   time.Time

	// The first and the last time at which Raft has wanted to stand in this election.
	firstStood, lastStood time.Time
}

// New returns a Guard.
func New(cfg Config) *Guard {
	return &Guard{cfg: cfg, endOffice: func() {}, changed: make(leader.Bell), beating: map[raft.ServerID]bool{}}
}

// StuckError says that a leader takes no changes, because its disk fails and no other manager can take over.
type StuckError struct{ Node, Fault string }

func (e *StuckError) Error() string {
	return fmt.Sprintf("manager %s can't write its log, and no other manager can take over: %s: repair that disk", e.Node, e.Fault)
}

// Office returns a context for this manager's work as the leader of a term. It also ends when the Guard gives the
// office up, which Raft's loop may be unable to announce.
func (g *Guard) Office(ctx context.Context, term uint64) (context.Context, context.CancelFunc) {
	ctx, end := context.WithCancel(ctx)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.endOffice = end
	if term <= g.left {
		end()
	}
	return ctx, end
}

// MayLead returns raft.ErrLeadershipLost if this manager has given up the office of a term. It then sends nothing more
// as that term's leader, so the others elect one even if the handover gets lost.
func (g *Guard) MayLead(term uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.left > 0 && term <= g.left {
		return raft.ErrLeadershipLost
	}
	return nil
}

// Refusal returns why Raft must get no change now: raft.ErrLeadershipLost, or a *StuckError. Otherwise it returns nil.
func (g *Guard) Refusal() error {
	if err := g.MayLead(g.cfg.Raft().CurrentTerm()); err != nil {
		return err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.stuck
}

// Busy reports whether Raft's loop may be waiting for the disk.
func (g *Guard) Busy() bool { return g.cfg.Disk.Waiting() >= busy }

// Await waits until Raft has decided, or ctx ends, or there is a Refusal. In the last two cases the outcome is open.
func (g *Guard) Await(ctx context.Context, f raft.Future) error {
	decided, abandon := outcome(f)
	defer abandon()
	for {
		g.mu.Lock()
		changed := g.changed
		g.mu.Unlock()
		var refused <-chan time.Time
		why := g.Refusal()
		if why != nil {
			refused = time.After(10 * time.Millisecond) // a change that Raft never took has its answer by then
		}
		select {
		case err := <-decided:
			return err
		case <-refused:
			return why
		case <-ctx.Done():
			return ctx.Err()
		case <-changed:
		}
	}
}

// Run acts on the faults of the disk until ctx ends.
func (g *Guard) Run(ctx context.Context) {
	defer g.close()
	for asked := (time.Time{}); ; {
		changed, fault := g.cfg.Disk.Changed(), g.cfg.Disk.Fault()
		var again <-chan time.Time
		if fault.State != diskwatch.Works {
			again = time.After(lookEvery)
		}
		switch term, leads := g.leads(); {
		case fault.State == diskwatch.Works:
			g.stick(nil)
			asked = time.Time{}
		case !leads:
			g.stick(nil)
			g.dropOffice()
		case time.Since(asked) >= askEvery:
			g.handOver(term, fault)
			asked = time.Now()
		}
		select {
		case <-ctx.Done():
			return
		case <-changed:
		case <-again:
		}
	}
}

func (g *Guard) close() {
	g.mu.Lock()
	g.closed = true
	g.mu.Unlock()
	g.calls.Wait()
}

// leads reports whether this manager is the leader of Raft's term, and has not given up that office.
func (g *Guard) leads() (term uint64, ok bool) {
	r := g.cfg.Raft()
	term = r.CurrentTerm()
	return term, r.State() == raft.Leader && r.CurrentTerm() == term && g.MayLead(term) == nil
}

// dropOffice ends the work of a leader that Raft has deposed. Raft says so only after it has stored the new term.
func (g *Guard) dropOffice() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.cfg.Raft().State() != raft.Leader { // under the lock, so that a newer Office stays
		g.endOffice()
	}
}

// stick sets why this leader takes no changes. nil means that it takes them.
func (g *Guard) stick(why error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if (why == nil) != (g.stuck == nil) {
		g.changed.Ring()
	}
	g.stuck = why
}

// header is that of this manager's requests.
func (g *Guard) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(g.cfg.Self.ID), Addr: []byte(g.cfg.Self.Address)}
}

// Others returns the other voters.
func (g *Guard) Others() (out []raft.Server) {
	for _, s := range g.cfg.Raft().GetConfiguration().Configuration().Servers {
		if s.Suffrage == raft.Voter && s.ID != g.cfg.Self.ID {
			out = append(out, s)
		}
	}
	return out
}
