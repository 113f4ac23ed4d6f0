package relay

import (
	"math/rand/v2"
	"sync"
	"time"
)

// A manager that no worker connects to is probably dead. So the pause between two rounds is a share of the time since
// the first, within bounds.
const (
	perRound              = 3
	pauseShare            = 5
	leastPause, mostPause = 500 * time.Millisecond, 10 * time.Second
)

// Workers chooses the workers that a node asks for a connection.
type Workers struct {
	// Alive returns the IDs of the other workers that this node hears. It may be nil.
	Alive func() []string

	mu     sync.Mutex
	rounds map[string]rounds // by the manager's address
}

type rounds struct{ first, last time.Time }

// Pick returns the workers to ask for the manager at an address, or none during a pause.
func (w *Workers) Pick(addr string, now time.Time) []string {
	if w.Alive == nil || !w.begin(addr, now) {
		return nil
	}
	ids := w.Alive()
	rand.Shuffle(len(ids), func(i, j int) { ids[i], ids[j] = ids[j], ids[i] })
	return ids[:min(len(ids), perRound)]
}

// begin notes a round, and reports whether it is due.
func (w *Workers) begin(addr string, now time.Time) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	r := w.rounds[addr]
	if now.Sub(r.last) < min(max(r.last.Sub(r.first)/pauseShare, leastPause), mostPause) {
		return false
	}
	if now.Sub(r.last) > 2*mostPause {
		r.first = now
	}
	if w.rounds == nil {
		w.rounds = map[string]rounds{}
	}
	w.rounds[addr] = rounds{r.first, now}
	return true
}
