package manager

import (
	"context"
	"errors"
	"log/slog"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/control"
	"github.com/shoalnet/shoal/spec"
)

// Waits of a manager that can't work from its store.
const (
	manageRetry  = time.Second
	admitTimeout = 10 * time.Second // taking a voter out of raft may wait for the others
	// manageCry is how long it may fail before a person is asked to look: a lost store is
	// there again in a second, where the others have a leader.
	manageCry = 10 * time.Second
)

// Keep starts this node's manager, and goes on trying while that fails and
// the node is to be one: the rest of the agent does not wait for it. A store that is
// lost is made anew as soon as the leader has admitted this node.
func (h *Host) Keep() {
	_, err := h.Start(false)
	if err == nil {
		return
	}
	h.mu.Lock()
	again := h.err != nil
	h.err = err
	h.mu.Unlock()
	if again {
		return // the loop below looks at it
	}
	h.wg.Go(func() {
		said, saidAt, began := "", slog.LevelInfo, time.Now()
		for admitted := false; h.ctx.Err() == nil && h.cfg.Self().Role == spec.RoleManager; {
			var lost *control.StoreLostError
			what, level := "this node can't work as a manager; trying again", slog.LevelWarn
			if errors.As(err, &lost) && lost.Expected() {
				what, level = "manager: waiting", slog.LevelInfo
			} else if time.Since(began) >= manageCry {
				level = slog.LevelError
			}
			if text := err.Error(); text != said || level > saidAt {
				said, saidAt = text, level
				h.cfg.Log.Log(h.ctx, level, what, "error", err)
			}
			if errors.As(err, &lost) {
				if aerr := h.beginAnew(); aerr != nil {
					h.cfg.Log.Debug("leader has not admitted this manager yet", "error", aerr)
					sleep.For(h.ctx, manageRetry)
					continue
				}
			}
			if lost == nil || admitted { // a new store that is lost at once is not replaced without a pause
				sleep.For(h.ctx, manageRetry)
			}
			admitted = lost != nil
			if _, err = h.Start(false); err == nil {
				h.cfg.Log.Info("node is a manager")
				break
			}
			h.mu.Lock()
			h.err = err
			h.mu.Unlock()
		}
		h.mu.Lock()
		h.err = nil
		h.mu.Unlock()
		h.cfg.Changed()
	})
}

// beginAnew asks the leader to admit this node, and makes it a new store.
func (h *Host) beginAnew() error {
	ctx, cancel := context.WithTimeout(h.ctx, admitTimeout)
	defer cancel()
	resp, err := h.cfg.Managers.AdmitManager(ctx, &shoalv1.AdmitManagerRequest{Node: h.cfg.Self().NodeID})
	if err != nil {
		return err
	}
	return control.Admission{Term: resp.Term, Leader: resp.Leader, Index: resp.Index}.Begin(h.cfg.DataDir, h.cfg.Self().NodeID)
}

// Resume calls Keep for a node that was a manager before this Host was created. If the agent has had another
// Host, which has stopped, that is before: an unlocked log then stays unlocked.
func (h *Host) Resume(before *Host) {
	var key []byte
	if before != nil {
		before.mu.Lock()
		key = before.sealKey
		before.mu.Unlock()
	}
	h.mu.Lock()
	h.voted, h.sealKey = true, key
	h.mu.Unlock()
	h.Keep()
}
