package diskguard

import (
	"errors"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/diskwatch"
)

const (
	// doubt is how long an operation on a follower's disk may have waited when it promises its vote to a poll. Managers
	// that share their storage stall together, but notice it at different times.
	doubt = time.Second
	// holdBack is how long a manager whose disk fails leaves an election to the others. It may be the only one that can win.
	holdBack = 3 * time.Second
	// heardFor outlasts the pause that a leader makes after a heartbeat was refused.
	heardFor = 5 * time.Second
)

// ErrStalls answers a request that a manager would have to store.
var ErrStalls = errors.New("this manager's disk stalls")

// Stalled returns a channel that is closed once the disk stalls.
func (g *Guard) Stalled() <-chan struct{} { return g.cfg.Disk.Stalled() }

// Screen answers another manager's request in Raft's place, and reports whether it has. A request that waited for the
// disk would keep its connection, and the sender would open another for each try, until the node accepts no more.
func (g *Guard) Screen(rpc raft.RPC) (answered bool) {
	r, fault := g.cfg.Raft(), g.cfg.Disk.Fault().State
	refuse := fault == diskwatch.Stalls
	switch req := rpc.Command.(type) {
	case *raft.AppendEntriesRequest:
		term := r.CurrentTerm()
		if req.Term > term || req.Term == term && r.State() != raft.Follower {
			g.hear(req)
		} else if req.PrevLogEntry == 0 && len(req.Entries) == 0 && req.LeaderCommitIndex == 0 {
			refuse = false // this heartbeat needs no disk, and confirms the leader
		}
	case *raft.RequestPreVoteRequest:
		if _, id := r.LeaderWithID(); string(id) != string(req.ID) {
			break
		}
		// This is the leader's poll.
		refuse = fault > diskwatch.Full || g.cfg.Disk.Waiting() > doubt
		if !refuse && fault == diskwatch.Full {
			rpc.Respond(&raft.RequestPreVoteResponse{RPCHeader: g.header(), Term: r.CurrentTerm()}, nil)
			return true
		}
	}
	if refuse {
		rpc.Respond(nil, ErrStalls)
	}
	return refuse
}

func (g *Guard) hear(req *raft.AppendEntriesRequest) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if req.Term >= g.heardTerm || time.Since(g.heardAt) > heardFor {
		g.heard = raft.Server{ID: raft.ServerID(req.ID), Address: raft.ServerAddress(req.Addr)}
		g.heardTerm, g.heardAt = req.Term, time.Now()
	}
}

// Leader is Raft's LeaderWithID. It also knows a leader whose term Raft can't store.
func (g *Guard) Leader() (raft.ServerAddress, raft.ServerID) {
	r := g.cfg.Raft()
	addr, id := r.LeaderWithID()
	term := r.CurrentTerm()
	if id == g.cfg.Self.ID && g.MayLead(term) != nil {
		addr, id = "", ""
	}
	blocked := g.Busy()
	g.mu.Lock()
	defer g.mu.Unlock()
	if time.Since(g.heardAt) < heardFor && (g.heardTerm > term || g.heardTerm == term && id == "" && blocked) {
		return g.heard.Address, g.heard.ID
	}
	return addr, id
}

// MayStand returns why this manager doesn't ask for pre-votes now, or nil.
func (g *Guard) MayStand() error {
	fault, now := g.cfg.Disk.Fault(), time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if now.Sub(g.lastStood) > 2*holdBack {
		g.firstStood = now
	}
	g.lastStood = now
	if fault.State == diskwatch.Full && now.Sub(g.firstStood) > holdBack {
		return nil
	}
	return fault.Err()
}
