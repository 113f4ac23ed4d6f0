// Package standby keeps copies of volumes on other nodes, each of one moment.
//
// The standby's node calls the source for each new moment. It saves the source's rounds in a journal, and applies them
// only when they have led to a moment. So a crash of either node leaves a copy of that moment, or of the one before.
package standby

import (
	"context"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/feature/volumes/onnode/moment"
	"github.com/shoalnet/shoal/spec"
)

// Config is what the standbys need of their node.
type Config struct {
	moment.Node
	Self string // the node's ID
	// Dial returns a client of another node, by its ID.
	Dial func(node string) rpc.NodeClient
	// Pull gets an image onto the node, as a task with these settings would.
	Pull func(ctx context.Context, c spec.Container) error
	// Changed is called when the managers should get the reports.
	Changed func()
	Log     *slog.Logger
}

// Node has the standbys that a node keeps, and those that it is the source of. It is safe for concurrent use.
type Node struct {
	cfg Config
	wg  sync.WaitGroup

	mu       sync.Mutex
	keepers  map[string]*Keeper  // by ID
	sessions map[string]*session // by ID
	leaving  map[string]bool     // the IDs of those that are being removed
}

// New returns a Node. Call Close after the last Follow.
func New(cfg Config) *Node {
	return &Node{cfg: cfg, keepers: map[string]*Keeper{}, sessions: map[string]*session{}, leaving: map[string]bool{}}
}

// Follow takes the managers' list of the node's standbys, and removes all others. Its work ends with ctx. It must not be
// called concurrently.
func (n *Node) Follow(ctx context.Context, resp *shoalv1.SyncVolumesResponse) {
	keeps, sends := map[string]*shoalv1.Standby{}, map[string]*shoalv1.Standby{}
	for _, sb := range resp.GetStandbys() {
		if sb.GetTo() == n.cfg.Self {
			keeps[sb.GetId()] = sb
		} else {
			sends[sb.GetId()] = sb
		}
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	n.followSessions(ctx, sends)
	for id, k := range n.keepers {
		if keeps[id] == nil {
			k.cancel() // it stays until it has ended
		}
	}
	for id, sb := range keeps {
		if n.keepers[id] == nil && !n.leaving[id] {
			n.start(ctx, sb, resp)
		} else if k := n.keepers[id]; k != nil {
			k.set(sb, resp)
		}
	}
	for _, id := range n.cfg.Store.Standbys() {
		if n.keepers[id] == nil && !n.leaving[id] {
			n.leaving[id] = true
			n.wg.Go(func() { n.discard(ctx, id, resp.GetEra()) })
		}
	}
}

// start begins to keep a standby. n.mu is held.
func (n *Node) start(ctx context.Context, sb *shoalv1.Standby, resp *shoalv1.SyncVolumesResponse) {
	own, cancel := context.WithCancel(ctx)
	k := newKeeper(own, cancel, n.cfg, sb)
	k.set(sb, resp)
	n.keepers[sb.GetId()] = k
	n.wg.Go(func() {
		k.run()
		n.mu.Lock()
		defer n.mu.Unlock()
		delete(n.keepers, sb.GetId())
		n.cfg.Changed() // the next answer has its files removed
	})
}

func (n *Node) discard(ctx context.Context, id, era string) {
	err := n.rescue(ctx, id, era)
	if err == nil {
		err = n.cfg.Store.RemoveStandby(id)
	}
	if err != nil && ctx.Err() == nil {
		n.cfg.Log.Warn("can't remove a standby that is no longer needed", "standby", id, "error", err)
		sleep.For(ctx, time.Minute)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.leaving, id)
}

func (n *Node) followSessions(ctx context.Context, sends map[string]*shoalv1.Standby) {
	for id, s := range n.sessions {
		if sends[id] == nil {
			s.cancel()
			delete(n.sessions, id)
		}
	}
	for id, sb := range sends {
		if n.sessions[id] == nil {
			s := newSession(ctx, n.cfg, sb)
			n.sessions[id] = s
			n.wg.Go(s.awaitEnd)
		}
	}
}

// Keeper returns the keeper of a standby on this node, or nil.
func (n *Node) Keeper(id string) *Keeper {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.keepers[id]
}

// Reports returns how the standbys on this node are.
func (n *Node) Reports() (out []*shoalv1.StandbyReport) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, id := range slices.Sorted(maps.Keys(n.keepers)) {
		if r := n.keepers[id].report(); r != nil {
			out = append(out, r)
		}
	}
	return out
}

// Close waits until all work has ended, which it does with the context of Follow.
func (n *Node) Close() { n.wg.Wait() }
