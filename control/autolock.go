package control

import (
	"context"

	"connectrpc.com/connect"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// SetAutolock switches autolock on or off. The managers follow afterwards: see ShowCluster.
func (s *service) SetAutolock(
	ctx context.Context, req *connect.Request[shoalv1.SetAutolockRequest],
) (*connect.Response[shoalv1.SetAutolockResponse], error) {
	t, _, err := s.h.Trust()
	if err != nil {
		return nil, err
	}
	if req.Msg.On == (t.Unlock != "") {
		return connect.NewResponse(&shoalv1.SetAutolockResponse{Key: t.Unlock}), nil
	}
	c := &state.RotateUnlock{Was: t.UnlockGeneration, Switch: true}
	if req.Msg.On {
		c.Key = NewUnlockKey()
	}
	res, err := s.h.Propose(ctx, leader.Noting(c.Key, state.Command{RotateUnlock: c}))
	return connect.NewResponse(&shoalv1.SetAutolockResponse{Key: res.Note}), err
}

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

// unlike returns the names of the managers that aren't known to run with a store as autolock wants it: those
// that are up, and those that are down.
func (a Autolock) unlike(managers []spec.Node, on bool) (up, down []string) {
	m := a.m
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, n := range managers {
		switch seen, known := m.gossipSeen[n.ID]; {
		case n.Status == spec.NodeDown:
			down = append(down, n.Name)
		case !known || seen.locked != on || !m.ready[n.ID]:
			up = append(up, n.Name)
		}
	}
	return up, down
}
