// Package openrequests lets a replica that is being stopped finish its requests. Each node's proxy tells the replica's
// node as long as it has such requests, and that node delays the stop signal.
//
// The messages are notes of gossip, which may get lost. A lost one only ends the wait early or late by noteLife.
package openrequests

import (
	"context"
	"encoding/json"
	"maps"
	"net/netip"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const (
	// Every is how often a node with open requests repeats its notes.
	Every = 100 * time.Millisecond
	// noteLife is how long a note holds. It outlasts an update of the proxy, during which no note is sent.
	noteLife = 2 * time.Second
)

// Notes carries messages between nodes. See gossip.Gossip.
type Notes interface {
	SealNote(text []byte) []byte
	SendNote(to netip.AddrPort, note []byte)
	OnNote(read func(text []byte))
}

type note struct {
	From string `json:"requests_from"` // node ID
	Task string `json:"task"`
	Open bool   `json:"open,omitempty"`
}

// Board has what the proxies have said of this node's tasks.
type Board struct {
	node  string
	notes Notes
	told  map[string]netip.AddrPort // by Tell's last call

	mu   sync.Mutex
	open map[note]time.Time // when each was heard
}

// New returns the Board of a node.
func New(node string, notes Notes) *Board {
	b := &Board{node: node, notes: notes, open: map[note]time.Time{}}
	notes.OnNote(func(text []byte) {
		var n note
		if json.Unmarshal(text, &n) == nil && n.From != "" {
			b.hear(n)
		}
	})
	return b
}

func (b *Board) hear(n note) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.open, func(_ note, heard time.Time) bool { return time.Since(heard) > noteLife })
	if n.Open {
		b.open[n] = time.Now()
	} else {
		delete(b.open, note{n.From, n.Task, true})
	}
}

// Tell names all draining tasks that this node's proxy has open requests to, with the gossip addresses of their nodes.
// This node's own tasks have none. One goroutine at a time may call it.
func (b *Board) Tell(busy map[string]netip.AddrPort) {
	for task, at := range b.told {
		if _, still := busy[task]; !still {
			b.send(at, note{b.node, task, false})
		}
	}
	for task, at := range busy {
		b.send(at, note{b.node, task, true})
	}
	b.told = busy
}

func (b *Board) send(to netip.AddrPort, n note) {
	if !to.IsValid() {
		b.hear(n)
		return
	}
	text, _ := json.Marshal(n) // it has only plain values
	b.notes.SendNote(to, b.notes.SealNote(text))
}

// Open reports whether a proxy has open requests to a task that drains.
func (b *Board) Open(task string) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for n, heard := range b.open {
		if n.Task == task && time.Since(heard) < noteLife {
			return true
		}
	}
	return false
}

// Wait returns when no proxy has open requests to a task, or when ctx ends.
func (b *Board) Wait(ctx context.Context, task string) {
	for b.Open(task) && sleep.For(ctx, Every/4) {
	}
}
