// Package leases renews the leases of single writers on the leader, and ends those that have run out.
//
// Renewals are not stored, and no clock is compared with another machine's. A node counts a lease from before its
// request, and the leader from after it. A new leader counts all leases from its own start. That is later than each
// request that an earlier leader has granted, because a grant is confirmed by a majority.
package leases

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"sync"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/state"
)

// ErrNotLeader means that this manager can't renew leases now.
var ErrNotLeader = errors.New("this manager is not the leader")

// lookEvery is the time between looks for leases that have run out.
const lookEvery = 250 * time.Millisecond

// Config is what a Keeper needs of its manager.
type Config struct {
	Read    func(func(*state.State))
	Propose func(context.Context, state.Command) (state.Result, error)
	// Confirm reports whether a majority follows this manager in a term of Raft. It asks them anew.
	Confirm func(term uint64) bool
	Log     *slog.Logger
}

// Keeper keeps the times of leases while its manager leads.
type Keeper struct {
	cfg Config

	mu      sync.Mutex
	term    uint64
	renewed map[string]time.Time // by task; nil: the manager doesn't lead
	ending  map[string]bool      // by task: its end is on the way into the log
}

// New returns a Keeper that renews nothing before Lead.
func New(cfg Config) *Keeper { return &Keeper{cfg: cfg} }

// Lead ends the leases that run out, until ctx ends. The state must have all entries of earlier terms.
func (k *Keeper) Lead(ctx context.Context, term uint64) {
	k.mu.Lock()
	k.term, k.renewed, k.ending = term, map[string]time.Time{}, map[string]bool{}
	k.mu.Unlock()
	defer func() {
		k.mu.Lock()
		k.renewed = nil
		k.mu.Unlock()
	}()
	for {
		if over := k.runOut(); len(over) > 0 {
			_, err := k.cfg.Propose(ctx, state.Command{EndLeases: &state.EndLeases{Tasks: over}})
			if err == nil {
				k.cfg.Log.Info("leases of single writers have run out", "tasks", over)
			} else if ctx.Err() == nil {
				k.cfg.Log.Warn("can't end the leases of single writers; retrying", "error", err)
			}
		}
		k.mu.Lock()
		pause := lookEvery
		if len(k.renewed) == 0 { // a new lease counts from the look that finds it
			pause *= 2
		}
		k.mu.Unlock()
		if !sleep.Beat(ctx, pause) {
			return
		}
	}
}

// runOut returns the tasks whose leases have run out. These are never renewed again.
func (k *Keeper) runOut() (over []string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	var all, silent []state.WriterLease
	k.cfg.Read(func(s *state.State) { all, silent = s.Leases().All() })
	now, open := time.Now(), map[string]bool{}
	for _, l := range all {
		if open[l.Task] = true; k.renewed[l.Task].IsZero() {
			k.renewed[l.Task] = now
		}
	}
	maps.DeleteFunc(k.renewed, func(task string, _ time.Time) bool { return !open[task] })
	maps.DeleteFunc(k.ending, func(task string, _ bool) bool { return !open[task] })
	for _, l := range silent {
		if now.Sub(k.renewed[l.Task]) > l.Length.ReplaceAfter() {
			k.ending[l.Task] = true
		}
	}
	for _, l := range all {
		if k.ending[l.Task] {
			over = append(over, l.Task)
		}
	}
	return over
}

// Hold stores an agent's process as the holder of the leases of tasks that are about to start, where they have none.
func (k *Keeper) Hold(ctx context.Context, node, holder string, starting []string) error {
	for _, task := range starting {
		free := false
		k.cfg.Read(func(s *state.State) {
			free = s.Leases().Verdict(task, node, true) == state.LeaseGranted && s.Leases().Holder(task) == ""
		})
		if !free || holder == "" {
			continue
		}
		if _, err := k.cfg.Propose(ctx, state.Command{HoldLease: &state.HoldLease{Task: task, Holder: holder}}); err != nil {
			return err
		}
	}
	return nil
}

// Renew answers a node that asks for the leases of tasks that run, and of tasks that are about to start. It returns
// those that are granted, and those that are over for good. The others may not start yet. A task that has another
// holder is over for this one.
func (k *Keeper) Renew(node, holder string, running, starting []string) (granted, over []string, err error) {
	k.mu.Lock()
	if k.renewed == nil {
		k.mu.Unlock()
		return nil, nil, ErrNotLeader
	}
	term, now := k.term, time.Now()
	k.cfg.Read(func(s *state.State) {
		judge := func(tasks []string, starting bool) {
			for _, task := range tasks {
				held := s.Leases().Holder(task)
				switch verdict := s.Leases().Verdict(task, node, starting); {
				case verdict == state.LeaseOver || k.ending[task] || starting && held != "" && held != holder:
					over = append(over, task)
				case verdict == state.LeaseGranted && (!starting || held == holder):
					granted, k.renewed[task] = append(granted, task), now
				}
			}
		}
		judge(running, false)
		judge(starting, true)
	})
	k.mu.Unlock()
	if !k.cfg.Confirm(term) {
		return nil, nil, ErrNotLeader
	}
	return granted, over, nil
}
