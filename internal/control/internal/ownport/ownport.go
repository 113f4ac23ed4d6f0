// Package ownport makes a leader hand over when the other managers can't connect to it.
//
// The leader opens Raft's connections itself. So it would keep its office behind a closed port, hear no reports, and
// declare all other nodes down.
package ownport

import (
	"context"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
)

const lookEvery = time.Second

// Config is what a Watcher needs of its manager.
type Config struct {
	// Voters returns the IDs of the other managers that vote.
	Voters func() []string
	// Silent reports whether a node's report is overdue.
	Silent func(id string) bool
	// Knock asks a manager whether the leader's port is closed to it.
	Knock    func(ctx context.Context, id string) (closed bool, err error)
	HandOver func() error
	Log      *slog.Logger
}

// Watcher is a part of the leader.
type Watcher struct{ Config }

// Lead watches until ctx ends.
func (w Watcher) Lead(ctx context.Context) {
	for sleep.Beat(ctx, lookEvery) {
		if !w.shutOut(ctx) {
			continue
		}
		w.Log.Warn("the other managers can't connect to this leader's control port; handing over the leadership")
		if err := w.HandOver(); err != nil && ctx.Err() == nil {
			w.Log.Warn("can't hand over the leadership; retrying", "error", err)
		}
	}
}

// shutOut reports whether so many managers can't connect that they have a majority without the leader.
func (w Watcher) shutOut(ctx context.Context) bool {
	voters := w.Voters()
	majority := (len(voters)+1)/2 + 1
	var silent []string
	for _, id := range voters {
		if w.Silent(id) {
			silent = append(silent, id)
		}
	}
	if len(silent) < majority {
		return false
	}
	var wg sync.WaitGroup
	var failed atomic.Int32
	for _, id := range silent {
		wg.Go(func() {
			if closed, err := w.Knock(ctx, id); err == nil && closed {
				failed.Add(1)
			}
		})
	}
	wg.Wait()
	return int(failed.Load()) >= majority
}
