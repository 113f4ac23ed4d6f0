package control

import (
	"slices"
	"sync"
	"time"
)

// The pause after a search that found no leader is a twentieth of the time without one, up to
// maxSearchPause. An election is noticed at once, and a long outage costs little.
const (
	searchPauseShare = 20
	maxSearchPause   = 500 * time.Millisecond
)

// fruitless remembers searches for the leader that found none. Managers that refuse connections
// end a search at once, so without it each waiting call would make searches of its own.
type fruitless struct {
	mu          sync.Mutex
	first, last time.Time // when such searches ended; zero: the last search found a leader
	asked       []string  // the managers of the last search
	silent      []string  // those that didn't respond
}

// recent returns the result of the last search, if it is too early to ask the same managers again.
func (s *fruitless) recent(now time.Time, managers []string) (silent []string, ok bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.silent, slices.Equal(managers, s.asked) && now.Sub(s.last) < min(s.last.Sub(s.first)/searchPauseShare, maxSearchPause)
}

// Note takes the result of a search.
func (s *fruitless) note(now time.Time, leader string, asked, silent []string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if leader != "" {
		s.first, s.last = time.Time{}, time.Time{}
		return
	}
	// Calls retry sooner than this. A manager learns of a leader without a search.
	if now.Sub(s.last) > 4*leaderTimeout {
		s.first = now
	}
	s.last, s.asked, s.silent = now, asked, silent
}
