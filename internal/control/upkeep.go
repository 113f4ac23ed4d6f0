package control

import (
	"cmp"

	"github.com/hashicorp/raft"

	"github.com/shoalnet/shoal/internal/base/diskwatch"
	"github.com/shoalnet/shoal/internal/state"
)

// DiskErr is why the managers' log could not be written last, or can't be now; nil when it can.
func (m *Manager) DiskErr() error {
	if p := m.store.err.Load(); p != nil {
		return *p
	}
	if fault := m.cfg.Disk.Fault(); fault.State > diskwatch.Full {
		return fault.Err()
	}
	return nil
}

// StoreID names what this manager votes from.
func (m *Manager) StoreID() string { return m.store.id }

// keepMark writes down how far the store is.
func (m *Manager) keepMark(last mark) mark {
	keepReserve(m.cfg)
	k := mark{Node: m.cfg.Node.ID, Store: m.store.id, Term: m.raft.CurrentTerm()}
	var l raft.Log
	if i, err := m.store.LastIndex(); err == nil && i > 0 && m.store.GetLog(i, &l) == nil {
		k.LastTerm, k.LastIndex = l.Term, l.Index
	} else if metas, err := m.store.snaps.List(); err == nil && len(metas) > 0 {
		k.LastTerm, k.LastIndex = metas[0].Term, metas[0].Index
	}
	if k.Format = markFormat; k == last {
		return last
	}
	if err := k.save(m.cfg.DataDir); err != nil {
		m.log.Debug("can't save voter.json; retrying", "error", err)
		return last
	}
	return k
}

// followSettings gives this manager's Raft the cluster's settings, once there are any.
func (m *Manager) followSettings() {
	var set state.Settings
	m.fsm.read(func(st *state.State) { set = st.Settings() })
	if set.Updated == 0 {
		return
	}
	err := m.trans.timers.Reload(m.raft, func(want *raft.ReloadableConfig) {
		want.SnapshotThreshold = cmp.Or(set.SnapshotEntries, snapshotEntries)
		want.TrailingLogs = cmp.Or(set.TrailingEntries, raft.DefaultConfig().TrailingLogs)
	})
	if err != nil {
		m.log.Warn("can't change Raft's settings", "error", err)
	}
}
