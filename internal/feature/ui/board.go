package ui

import (
	"bytes"
	"encoding/json"
	"sync"
)

// Kinds of rows that browsers are told of.
const (
	kindNode    = "nodes"
	kindService = "services"
	kindTask    = "tasks"
	kindNetwork = "networks"
	kindEvent   = "events"
	kindMeta    = "meta" // cluster, problems, managers
)

type key struct{ kind, id string }

// board has the rows that browsers show, and knows which of them each browser lacks.
type board struct {
	mu   sync.Mutex
	rows map[key][]byte // JSON
	subs map[*subscriber]bool
}

// subscriber is a browser. It gets each row as it is when it takes it, so a slow one misses
// states in between, and nothing piles up.
type subscriber struct{ pending map[key]bool }

func newBoard() *board { return &board{rows: map[key][]byte{}, subs: map[*subscriber]bool{}} }

func (b *board) subscribe() *subscriber {
	s := &subscriber{pending: map[key]bool{}}
	b.mu.Lock()
	defer b.mu.Unlock()
	for k := range b.rows {
		s.pending[k] = true
	}
	b.subs[s] = true
	return s
}

func (b *board) unsubscribe(s *subscriber) {
	b.mu.Lock()
	defer b.mu.Unlock()
	delete(b.subs, s)
}

func (b *board) watched() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return len(b.subs) > 0
}

// update is what a browser is told: objects as they are now, and the IDs of those that are gone.
type update struct {
	Set  map[string]map[string]json.RawMessage `json:"set,omitempty"`
	Gone map[string][]string                   `json:"gone,omitempty"`
}

// take returns what changed since the last call; nil: nothing.
func (b *board) take(s *subscriber) *update {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(s.pending) == 0 {
		return nil
	}
	u := &update{Set: map[string]map[string]json.RawMessage{}, Gone: map[string][]string{}}
	for k := range s.pending {
		row, ok := b.rows[k]
		if !ok {
			u.Gone[k.kind] = append(u.Gone[k.kind], k.id)
			continue
		}
		if u.Set[k.kind] == nil {
			u.Set[k.kind] = map[string]json.RawMessage{}
		}
		u.Set[k.kind][k.id] = row
	}
	s.pending = map[key]bool{}
	return u
}

// put stores a row, or removes it if v is nil, and tells the browsers if that is news.
func (b *board) put(k key, v any) {
	var row []byte
	if v != nil {
		row, _ = json.Marshal(v) // plain values
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	was, there := b.rows[k]
	switch {
	case v == nil && !there, there && v != nil && bytes.Equal(was, row):
		return
	case v == nil:
		delete(b.rows, k)
	default:
		b.rows[k] = row
	}
	for s := range b.subs {
		s.pending[k] = true
	}
}

// sweep removes the rows of a kind whose IDs aren't keys of keep.
func (b *board) sweep(kind string, keep map[string]string) {
	var gone []key
	b.mu.Lock()
	for k := range b.rows {
		if k.kind != kind {
			continue
		}
		if _, ok := keep[k.id]; !ok {
			gone = append(gone, k)
		}
	}
	b.mu.Unlock()
	for _, k := range gone {
		b.put(k, nil)
	}
}
