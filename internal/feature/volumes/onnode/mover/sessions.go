package mover

import (
	"sync"

	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
)

// session is what the source of a move keeps of a volume from round to round.
type session struct {
	mu     sync.Mutex // is held during a round
	source treesync.Source
	token  string // of the last round, if it has ended well
	ended  bool
}

// session returns that of a volume in a move.
func (m *Mover) session(move, name string) *session {
	m.mu.Lock()
	defer m.mu.Unlock()
	key := [2]string{move, name}
	if m.sessions[key] == nil {
		m.sessions[key] = &session{}
	}
	return m.sessions[key]
}

// endSessions ends the sessions of the moves that have ended, or all.
func (m *Mover) endSessions(all bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for key, s := range m.sessions {
		if !all && m.move(key[0]) != nil {
			continue
		}
		delete(m.sessions, key)
		m.jobs.Go(func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			s.ended = true
			_ = s.source.Close() // it has only read
		})
	}
}
