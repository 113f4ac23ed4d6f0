package storage

import (
	"context"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/feature/volumes/treesync"
	"github.com/shoalnet/shoal/internal/runtime/volume"
)

// Sizes measures volumes for lists. Its zero value is ready, and it is safe for concurrent use.
type Sizes struct {
	mu      sync.Mutex
	known   map[string]int64 // by the volume's path
	running chan struct{}    // closed when the measuring has ended; nil: there is none
}

// maxMeasure bounds the measuring of all volumes.
const maxMeasure = 10 * time.Minute

// Of returns the sizes of volumes by their paths. What takes long goes on until life ends, and the next call gets it.
func (s *Sizes) Of(ctx, life context.Context, all []volume.Volume) map[string]int64 {
	s.mu.Lock()
	if s.running == nil {
		done := make(chan struct{})
		s.running = done
		go func() { // ends with life
			defer close(done)
			s.measure(life, all)
		}()
	}
	done := s.running
	s.mu.Unlock()
	select {
	case <-done:
	case <-ctx.Done():
	case <-time.After(patience):
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	out := map[string]int64{}
	for _, v := range all {
		if size, ok := s.known[v.Path]; ok {
			out[v.Path] = size
		}
	}
	return out
}

func (s *Sizes) measure(ctx context.Context, all []volume.Volume) {
	ctx, cancel := context.WithTimeout(ctx, maxMeasure)
	defer cancel()
	now := map[string]int64{}
	for _, v := range all {
		if v.Elsewhere() { // its server may not answer
			continue
		}
		if c, err := treesync.ContentsOf(ctx, v.Path); err == nil {
			now[v.Path] = c.Bytes
			s.mu.Lock()
			if s.known == nil {
				s.known = map[string]int64{}
			}
			s.known[v.Path] = c.Bytes
			s.mu.Unlock()
		}
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.known, s.running = now, nil
}
