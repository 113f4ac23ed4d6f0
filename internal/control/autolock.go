package control

// Autolock tells how far the managers have followed a change of autolock.
type Autolock struct{ m *Manager }

// Autolock returns the manager's view of autolock.
func (m *Manager) Autolock() Autolock { return Autolock{m} }

// Change returns the change that this manager's store lacks. While the manager still replays its log, it may return
// one that a later entry undoes.
func (a Autolock) Change() (c LockChange, due bool) {
	c.Unlock, c.Generation = a.m.UnlockKey()
	if (c.Unlock != "") == a.Sealed() {
		return c, false
	}
	locked, err := LockGeneration(a.m.cfg.DataDir)
	copied, _ := a.m.store.GetUint64(keyUnlocked) // 0 if it never was
	return c, err == nil && c.Generation > max(locked, copied) && a.m.IsVoter() && a.m.raft.AppliedIndex() >= a.m.raft.CommitIndex()
}

// Sealed reports whether this manager's store is encrypted.
func (a Autolock) Sealed() bool { return a.m.store.seal != nil }

// Turn returns how many voters go before this one in a restart of all. The leader is the last.
func (a Autolock) Turn() (before int) {
	leader, _ := a.m.Leader()
	for _, s := range a.m.raft.GetConfiguration().Configuration().Servers {
		if id := string(s.ID); id != leader && (id < a.m.cfg.Node.ID || leader == a.m.cfg.Node.ID) {
			before++
		}
	}
	return before
}
