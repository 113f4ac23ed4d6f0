package agent

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"connectrpc.com/connect"

	"github.com/shoalnet/shoal/agent/internal/metrics"
	"github.com/shoalnet/shoal/agent/internal/wake"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control"
	"github.com/shoalnet/shoal/internal/sleep"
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

// keepManager starts this node's manager, and goes on trying while that fails and
// the node is to be one: the rest of the agent does not wait for it. A store that is
// lost is made anew as soon as the leader has admitted this node.
func (m *member) keepManager() {
	_, err := m.startManager(false)
	if err == nil {
		return
	}
	m.mu.Lock()
	again := m.managerErr != nil
	m.managerErr = err
	m.mu.Unlock()
	if again {
		return // the loop below looks at it
	}
	m.wg.Go(func() {
		said, saidAt, began := "", slog.LevelInfo, time.Now()
		for admitted := false; m.ctx.Err() == nil && m.role() == spec.RoleManager; {
			var lost *control.StoreLostError
			what, level := "this node can't work as a manager; trying again", slog.LevelWarn
			if errors.As(err, &lost) && lost.Expected() {
				what, level = "manager: waiting", slog.LevelInfo
			} else if time.Since(began) >= manageCry {
				level = slog.LevelError
			}
			if text := err.Error(); text != said || level > saidAt {
				said, saidAt = text, level
				m.log.Log(m.ctx, level, what, "error", err)
			}
			if errors.As(err, &lost) {
				if aerr := m.beginAnew(); aerr != nil {
					m.log.Debug("leader has not admitted this manager yet", "error", aerr)
					sleep.For(m.ctx, manageRetry)
					continue
				}
			}
			if lost == nil || admitted { // a new store that is lost at once is not replaced without a pause
				sleep.For(m.ctx, manageRetry)
			}
			admitted = lost != nil
			if _, err = m.startManager(false); err == nil {
				m.log.Info("node is a manager")
				break
			}
			m.mu.Lock()
			m.managerErr = err
			m.mu.Unlock()
		}
		m.mu.Lock()
		m.managerErr = nil
		m.mu.Unlock()
		wake.Up(m.reportWake)
	})
}

// beginAnew asks the leader to admit this node, and makes it a new store.
func (m *member) beginAnew() error {
	ctx, cancel := context.WithTimeout(m.ctx, admitTimeout)
	defer cancel()
	resp, err := m.client.AdmitManager(ctx, connect.NewRequest(&shoalv1.AdmitManagerRequest{Node: m.ident.NodeID}))
	if err != nil {
		return err
	}
	return control.Admission{Term: resp.Msg.Term, Leader: resp.Msg.Leader, Index: resp.Msg.Index}.Begin(m.cfg.DataDir, m.ident.NodeID)
}

// managerFault is why this node does not work as the manager that it is; nil when it
// does, or is none.
func (m *member) managerFault() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.managerErr == nil && m.manager != nil {
		return m.manager.Stuck()
	}
	return m.managerErr
}

const lostHint = "it rejoins automatically when the other managers have a leader. If no manager has the cluster's state any more, run 'shoal snapshot restore', or 'shoal leave --force' and then 'shoal init' or 'shoal join'"

// leader is the ID of the managers' leader as far as this node knows.
func (m *member) leader() string {
	m.mu.Lock()
	mgr := m.manager
	m.mu.Unlock()
	if mgr == nil {
		return ""
	}
	id, _ := mgr.Leader()
	return id
}

// collectManager sends the metrics of the manager, if one runs.
func (m *member) collectManager(out metrics.Sink) {
	if mgr := m.fsm.Load(); mgr != nil {
		mgr.Collect(out)
	}
}
