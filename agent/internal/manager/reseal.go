package manager

import (
	"context"
	"errors"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
)

const (
	lockLook  = 500 * time.Millisecond
	lockTurn  = 2 * time.Second // between the restarts of two managers, so that the others keep their majority
	lockRetry = time.Minute     // after a failure
)

// followAutolock copies the manager's store when autolock is switched on or off. It ends with the manager.
func (h *Host) followAutolock(ctx context.Context, mgr *control.Manager) {
	for sleep.Beat(ctx, 2*lockLook) {
		change, due := mgr.Autolock().Change()
		h.mu.Lock()
		due = due && time.Since(h.resealFailed) > lockRetry
		h.mu.Unlock()
		if !due || !sleep.For(ctx, lockLook+time.Duration(mgr.Autolock().Turn())*lockTurn) {
			continue
		}
		if now, due := mgr.Autolock().Change(); due && now == change {
			h.reseal(mgr, change)
		}
	}
}

// reseal stops a manager, has its store follow a change, and starts it again.
func (h *Host) reseal(mgr *control.Manager, change control.LockChange) {
	h.replacing.Lock()
	defer h.replacing.Unlock()
	if h.Current() != mgr {
		return
	}
	err := h.without(func(cfg control.ManagerConfig) error {
		key, err := change.Prepare(cfg)
		if err != nil {
			return err
		}
		h.sealKey = key // the next start finishes the change, if this one can't
		return errors.Join(control.FinishLockChange(h.cfg.DataDir), h.cfg.Resealed())
	})
	h.mu.Lock()
	if h.resealErr = err; err != nil {
		h.resealFailed = time.Now()
		h.cfg.Log.Error("can't follow the change of autolock; retrying", "error", err)
	} else {
		h.cfg.Log.Info("autolock changed", "on", change.Unlock != "")
	}
	h.mu.Unlock()
	h.Keep()
	h.cfg.Changed()
}

// without stops the manager, and calls replace with h.mu held. No manager starts meanwhile.
func (h *Host) without(replace func(control.ManagerConfig) error) error {
	h.mu.Lock()
	h.remaking = true
	h.mu.Unlock()
	h.end()
	h.mu.Lock()
	defer h.mu.Unlock()
	cfg, err := h.managerConfig(false)
	if err == nil {
		err = replace(cfg)
	}
	h.remaking = false
	return err
}
