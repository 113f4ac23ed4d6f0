package engine

import (
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"

	"github.com/shoalnet/shoal/internal/base/durable"
)

// store keeps what the Engine has said once and expects to be known ever after: it names networks
// and endpoints by IDs of its own.
type store struct {
	path string

	mu sync.Mutex
	records
}

type records struct {
	Networks  map[string]string   `json:"networks,omitempty"`  // Shoal's ID by the Engine's
	Endpoints map[string]endpoint `json:"endpoints,omitempty"` // by the Engine's ID
	// Former is like Networks, for those that the Engine has removed while containers still name them.
	Former map[string]string `json:"former,omitempty"`
}

// endpoint is a container's interface on a network.
type endpoint struct {
	Network string `json:"network"` // Shoal's ID
	Addr    string `json:"addr,omitempty"`
	MAC     string `json:"mac,omitempty"`
	Task    string `json:"task,omitempty"` // ID, once it is attached
}

func openStore(path string, log *slog.Logger) (*store, error) {
	s := &store{path: path}
	if err := durable.MkdirAll(filepath.Dir(path)); err != nil {
		return nil, err
	}
	b, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(b, &s.records)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		log.Warn("the record of Docker Engine's networks is damaged; it is made anew", "file", path, "error", err)
		s.records = records{}
	}
	if s.Networks == nil {
		s.Networks = map[string]string{}
	}
	if s.Former == nil {
		s.Former = map[string]string{}
	}
	if s.Endpoints == nil {
		s.Endpoints = map[string]endpoint{}
	}
	return s, nil
}

// change changes the records, and undoes that if they can't be written.
func (s *store) change(fn func(*records)) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	was := records{maps.Clone(s.Networks), maps.Clone(s.Endpoints), maps.Clone(s.Former)}
	fn(&s.records)
	b, err := json.Marshal(s.records)
	if err == nil {
		err = durable.WriteFile(s.path, b)
	}
	if err != nil {
		s.records = was
		return fmt.Errorf("can't write %s: %w", s.path, err)
	}
	return nil
}

func (s *store) network(id string) (string, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	n, ok := s.Networks[id]
	return n, ok
}

// networks returns copies of the present and the former networks.
func (s *store) networks() (present, former map[string]string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return maps.Clone(s.Networks), maps.Clone(s.Former)
}

func (s *store) endpoint(id string) (endpoint, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	ep, ok := s.Endpoints[id]
	return ep, ok
}
