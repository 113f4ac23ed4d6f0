package manager

import (
	"context"
	"fmt"
	"os"
	"time"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/internal/node/apierr"
)

// TakeLock makes a lock for the store that this node is about to have as a
// manager, if the cluster's managers are locked.
func (h *Host) TakeLock(l *shoalv1.Lock) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	if l.GetKey() == "" || h.manager != nil {
		return nil
	}
	if g, err := control.LockGeneration(h.cfg.DataDir); err != nil || g > 0 {
		return err // it has one
	}
	if _, err := os.Stat(control.RaftDir(h.cfg.DataDir)); err == nil {
		return nil // a store that exists is copied instead: see reseal
	}
	key := control.NewSealKey()
	if err := control.WriteLock(h.cfg.DataDir, l.Key, l.Generation, key); err != nil {
		return err
	}
	h.sealKey = key
	return nil
}

// KeepLock seals the key of the store anew when the unlock key was rotated.
func (h *Host) KeepLock() error {
	h.replacing.Lock()
	defer h.replacing.Unlock()
	h.mu.Lock()
	key := h.sealKey
	h.mu.Unlock()
	mgr := h.Current()
	if mgr == nil || len(key) == 0 {
		return nil
	}
	unlock, now := mgr.UnlockKey()
	have, err := control.LockGeneration(h.cfg.DataDir)
	if err != nil || unlock == "" || now <= have {
		return err
	}
	if err := control.WriteLock(h.cfg.DataDir, unlock, now, key); err != nil {
		return err
	}
	h.cfg.Log.Info("unlock key changed", "generation", now)
	return nil
}

// Unlock opens the sealed store with the cluster's unlock key, and waits until the manager runs.
func (h *Host) Unlock(ctx context.Context, unlockKey string) error {
	h.mu.Lock()
	open := h.manager != nil || len(h.sealKey) > 0
	h.mu.Unlock()
	if open {
		return apierr.Precondition("this node is not locked")
	}
	key, err := control.OpenLock(h.cfg.DataDir, unlockKey)
	if err != nil {
		return connect.NewError(connect.CodeInvalidArgument, err)
	}
	h.mu.Lock()
	h.sealKey = key
	h.mu.Unlock()
	// Keep tries again by itself.
	ctx, cancel := context.WithTimeout(ctx, managerWait)
	defer cancel()
	for h.Current() == nil {
		if !sleep.For(ctx, 20*time.Millisecond) {
			return connect.NewError(connect.CodeUnavailable, fmt.Errorf("this node is unlocked, but did not start as a manager within %s: %w", managerWait, h.Fault()))
		}
	}
	return nil
}
