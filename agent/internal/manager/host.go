// Package manager runs a node's manager. It starts and stops it as the node's role changes, keeps the key of its
// sealed store, and replaces that store in a recovery.
package manager

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// managerWait bounds each wait for a manager to start, to join or to lead.
const managerWait = time.Minute

// Managers is the call that a Host makes to the leader.
type Managers interface {
	AdmitManager(context.Context, *shoalv1.AdmitManagerRequest) (
		*shoalv1.AdmitManagerResponse, error)
}

// Config is what a Host needs of its node.
type Config struct {
	DataDir string
	Self    func() identity.Identity
	// Base returns the manager's configuration, but for the fields about its store.
	Base     func() control.ManagerConfig
	Managers Managers
	NodeName func(id string) string
	Serve    func(*control.Manager) // gets the manager when it starts, and nil when it stops
	Changed  func()                 // is called when the managers should get a report
	// Resealed is called after a change of autolock, for the other files that have keys.
	Resealed func() error
	Log      *slog.Logger
}

// Host starts and stops the manager of a node. A worker has a Host, too, on which nothing runs.
type Host struct {
	cfg     Config
	ctx     context.Context
	wg      sync.WaitGroup
	current atomic.Pointer[control.Manager] // manager, for callers that must not wait for mu

	replacing sync.Mutex // is held while the store is replaced or removed; it is taken before mu

	mu       sync.Mutex
	manager  *control.Manager
	err      error  // see Fault
	sealKey  []byte // of the managers' log; empty: not sealed, or not unlocked yet
	voted    bool   // it was a manager before this start
	remaking bool   // the manager's store is being replaced: none may start
	stopMgr  context.CancelFunc
	mgrDone  chan struct{}

	resealErr    error // why the store doesn't follow autolock
	resealFailed time.Time
}

// New returns a Host without a manager. What it starts ends with ctx.
func New(ctx context.Context, cfg Config) *Host { return &Host{cfg: cfg, ctx: ctx} }

// Wait returns when the Host's goroutines have ended, after the end of its context.
func (h *Host) Wait() { h.wg.Wait() }

// Current returns the manager that runs, or nil. It never waits.
func (h *Host) Current() *control.Manager { return h.current.Load() }

// Start makes this node a manager. It is not one yet if the cluster has
// not added it.
// With fresh, it never was one; else a store that is not there is one that is lost.
func (h *Host) Start(fresh bool) (*control.Manager, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.manager != nil {
		return h.manager, nil
	}
	if !fresh && h.cfg.Self().Role != spec.RoleManager {
		return nil, errors.New("this node is no longer a manager")
	}
	if h.remaking {
		return nil, errRemaking
	}
	cfg, err := h.managerConfig(fresh)
	if err != nil {
		return nil, err
	}
	mgr, err := control.NewManager(cfg)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(h.ctx)
	h.manager, h.stopMgr, h.mgrDone = mgr, cancel, make(chan struct{})
	done := h.mgrDone
	h.wg.Go(func() {
		defer close(done)
		if err := mgr.Run(ctx); err != nil && ctx.Err() == nil {
			h.cfg.Log.Error("manager stopped", "error", err)
		}
	})
	h.wg.Go(func() { h.followAutolock(ctx, mgr) })
	h.current.Store(mgr)
	h.cfg.Serve(mgr)
	return mgr, nil
}

// managerConfig is what this node's manager is made of. h.mu is held.
func (h *Host) managerConfig(fresh bool) (control.ManagerConfig, error) {
	if err := control.FinishLockChange(h.cfg.DataDir); err != nil {
		return control.ManagerConfig{}, err
	}
	if g, err := control.LockGeneration(h.cfg.DataDir); err != nil {
		return control.ManagerConfig{}, err
	} else if g > 0 && len(h.sealKey) == 0 {
		return control.ManagerConfig{}, control.LockedError{}
	}
	cfg := h.cfg.Base()
	cfg.DataDir, cfg.Seal, cfg.Fresh, cfg.Voted = h.cfg.DataDir, h.sealKey, fresh, h.voted
	return cfg, nil
}

// Stop makes this node a worker; its raft data go, as it may never vote
// from them again. The mark that it has voted stays: the leader may count on it still.
func (h *Host) Stop() error {
	h.replacing.Lock()
	defer h.replacing.Unlock()
	h.end()
	h.mu.Lock()
	h.sealKey = nil
	h.mu.Unlock()
	return control.GiveUp(h.cfg.DataDir)
}

// end stops the manager, if one runs, and keeps its store.
func (h *Host) end() {
	h.mu.Lock()
	mgr, stop, done := h.manager, h.stopMgr, h.mgrDone
	h.manager = nil
	h.mu.Unlock()
	if mgr != nil {
		h.cfg.Serve(nil)
		h.current.Store(nil)
		stop()
		<-done
	}
}

// AwaitVoter waits until the managers count on this node as one of them. With a large
// log and a slow network that takes longer than anybody should wait: then it returns what
// goes on. addr is where this node listens.
func (h *Host) AwaitVoter(ctx context.Context, mgr *control.Manager, addr net.Addr) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, managerWait)
	defer cancel()
	for {
		id, _ := mgr.Leader()
		if id != "" && mgr.IsVoter() {
			return "", nil
		}
		if !sleep.For(ctx, 10*time.Millisecond) {
			if id != "" { // only who gets its log hears of a leader
				return "it is still receiving the managers' log and has no vote yet: 'shoal node ls' shows how far it is", nil
			}
			return "", connect.NewError(connect.CodeUnavailable, fmt.Errorf("timed out after %s: this node did not become a manager: check the managers' logs, and that they can reach this node at %s", managerWait, addr))
		}
	}
}
