package onnode

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/api/rpc"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/runtime"
)

const (
	containersEvery = 5 * time.Second  // between looks at whether containers can run
	imagesEvery     = 10 * time.Minute // between looks for images that nobody uses
)

// Config is what a Keeper needs of its node.
type Config struct {
	Node     string         // ID
	Store    runtime.Images // nil: the node runs no containers
	TTL      time.Duration  // how long an unused image stays; 0: for ever
	Managers rpc.ControlClient
	// CheckAlone asks the node's own manager without the leader. It returns nil if the node has none.
	CheckAlone func(*shoalv1.CheckImagesRequest) *shoalv1.CheckImagesResponse
	Solo       func() bool                      // reports whether the node is on its own, and so has no services
	Dial       func(node string) rpc.NodeClient // returns a client of another node, by its ID
	Changed    func()                           // is called when the managers should get a report
	Before     func()                           // is called before the node first reports that it runs containers; it may be nil
	Log        *slog.Logger
}

// Keeper watches what runs containers, and removes images that nobody uses.
type Keeper struct {
	Remover *Remover

	cfg   Config
	ended atomic.Bool // the context of Run has ended

	mu  sync.Mutex
	ok  bool
	why string

	held []*shoalv1.HeldImage // the latest first
	sum  uint64               // of held; 0: there are none
	told uint64               // sum of the list that the leader has

	needed   Needs // of a node with more images than it reports
	neededAt time.Time
}

// New returns the Keeper of a node.
func New(cfg Config) *Keeper {
	k := &Keeper{cfg: cfg}
	k.Remover = &Remover{Store: cfg.Store, Needs: k.Needs}
	return k
}

// state is what the managers are told.
func (k *Keeper) state() (ok bool, why string) {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.ok, k.why
}

// Run follows the node's images, and removes unused ones, until ctx ends.
func (k *Keeper) Run(ctx context.Context) {
	context.AfterFunc(ctx, func() { k.ended.Store(true) })
	if k.cfg.Before != nil {
		k.cfg.Before()
	}
	if s, ok := k.cfg.Store.(runtime.SharedImages); ok {
		s.UseNodes(k)
		defer s.UseNodes(nil)
	}
	look := func() {
		ok, why := Health(ctx, k.cfg.Store)
		if ok {
			why = ""
		}
		k.mu.Lock()
		changed := k.ok != ok || k.why != why
		k.ok, k.why = ok, why
		k.mu.Unlock()
		if changed && ctx.Err() == nil {
			k.cfg.Log.Info("containers", "can_run", ok, "why_not", why)
			k.cfg.Changed()
		}
		if ok {
			k.lookAtImages(ctx)
		}
	}
	look()
	if k.cfg.Store == nil {
		return
	}
	every := min(imagesEvery, max(k.cfg.TTL, containersEvery))
	next := time.Now().Add(every)
	for sleep.Beat(ctx, containersEvery) {
		look()
		if ok, _ := k.state(); !ok || k.cfg.TTL <= 0 || time.Now().Before(next) {
			continue
		}
		next = time.Now().Add(every)
		done, err := k.Remover.Prune(ctx, true, k.cfg.TTL, true)
		if err != nil && !errors.Is(err, errNoManager) {
			k.cfg.Log.Warn("can't remove unused images", "error", err)
		}
		if len(done.Gone) > 0 {
			k.cfg.Log.Info("removed unused images", "images", done.Gone, "unused_for", k.cfg.TTL, "bytes", done.Bytes)
		}
	}
}
