package diskguard

import (
	"cmp"
	"slices"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/diskwatch"
)

// A ballot is the answer of a voter that can elect another leader.
type ballot struct {
	raft.Server
	willing bool   // its own disk works, so it can lead
	match   uint64 // its last entry
}

// successor returns the voter that is to take over from a leader with a fault, of so many other voters. ok is false if
// the leader is to stay.
func successor(ballots []ballot, others int, fault diskwatch.State) (_ raft.Server, ok bool) {
	if 2*len(ballots) <= others+1 {
		return raft.Server{}, false
	}
	rank := map[bool]int{true: 1}
	best := slices.MaxFunc(ballots, func(a, b ballot) int {
		return cmp.Or(rank[a.willing]-rank[b.willing], cmp.Compare(a.match, b.match))
	})
	return best.Server, best.willing || fault > diskwatch.Full // on a full disk the log still has its reserve
}

// poll asks the other voters whether they could elect a leader without this one. A pre-vote changes nothing, passes
// their Raft's loop, and is granted to their own leader by every version.
func (g *Guard) poll(others []raft.Server, term uint64) (ballots []ballot) {
	var mu sync.Mutex
	var wg sync.WaitGroup
	for _, s := range others {
		wg.Go(func() {
			req := &raft.RequestPreVoteRequest{RPCHeader: g.header(), Term: term, LastLogIndex: g.cfg.Raft().LastIndex(), LastLogTerm: term}
			var resp raft.RequestPreVoteResponse
			if g.cfg.Send.RequestPreVote(s.ID, s.Address, req, &resp) != nil {
				return
			}
			mu.Lock()
			defer mu.Unlock()
			ballots = append(ballots, ballot{s, resp.Granted, g.cfg.Match(s.ID, term)})
		})
	}
	wg.Wait()
	return ballots
}

// handOver gives up the office of a term if another manager can take it. Raft's own transfer needs its loop.
func (g *Guard) handOver(term uint64, fault diskwatch.Fault) {
	others := g.Others()
	next, ok := successor(g.poll(others, term), len(others), fault.State)
	switch {
	case g.cfg.Disk.Fault() != fault: // it has changed during the poll
		return
	case !ok && fault.State == diskwatch.Full:
		g.stick(nil)
		return
	case !ok:
		g.stick(&StuckError{g.cfg.Name, fault.Text})
		return
	}
	g.cfg.Log.Warn("giving up the leadership", "reason", fault.Text, "to", next.Address)
	g.mu.Lock()
	g.left, g.stuck = term, nil
	g.endOffice() // first, because the successor waits for no timeout
	g.changed.Ring()
	g.mu.Unlock()
	if err := g.cfg.Send.TimeoutNow(next.ID, next.Address, &raft.TimeoutNowRequest{RPCHeader: g.header()}, &raft.TimeoutNowResponse{}); err != nil {
		g.cfg.Log.Warn("can't hand over; the other managers elect a leader after their timeout", "error", err)
	}
}

// Verify has the voters asked whether this manager leads in a term, and reports false if it doesn't. True proves
// nothing: the caller counts the answers. While Raft's loop waits for the disk, the Guard sends the heartbeats itself.
func (g *Guard) Verify(term uint64) bool {
	if !g.Busy() {
		verified := make(chan error, 1)
		go func() { verified <- g.cfg.Raft().VerifyLeader().Error() }() // ends when the loop goes on, or Raft ends
		tick := time.NewTicker(busy / 4)
		defer tick.Stop()
		for !g.Busy() {
			select {
			case err := <-verified:
				return err == nil && g.cfg.Raft().CurrentTerm() == term && g.MayLead(term) == nil
			case <-tick.C:
			}
		}
	}
	if now, leads := g.leads(); !leads || now != term {
		return false
	}
	for _, s := range g.Others() {
		g.beat(s, term)
	}
	return true
}

// beat sends a voter a heartbeat, unless one is on its way.
func (g *Guard) beat(to raft.Server, term uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.beating[to.ID] || g.closed {
		return
	}
	g.beating[to.ID] = true
	g.calls.Go(func() { // the transport bounds the call, and notes its answer
		req := &raft.AppendEntriesRequest{RPCHeader: g.header(), Term: term}
		_ = g.cfg.Send.AppendEntries(to.ID, to.Address, req, &raft.AppendEntriesResponse{})
		g.mu.Lock()
		defer g.mu.Unlock()
		delete(g.beating, to.ID)
	})
}
