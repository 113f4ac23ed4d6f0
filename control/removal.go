package control

import (
	"context"

	"github.com/shoalnet/shoal/control/state"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// removeNode removes a node from the state.
func (m *Manager) removeNode(ctx context.Context, id string, force bool) error {
	m.removal.Lock()
	defer m.removal.Unlock()
	_, err := m.Propose(ctx, state.Command{RemoveNode: &state.RemoveNode{Ref: id, Force: force}})
	return err
}

// refreshNode stores what a node has reported about itself, unless it was removed since. UpsertNode
// would add it again.
func (m *Manager) refreshNode(ctx context.Context, n spec.Node) error {
	m.removal.RLock()
	defer m.removal.RUnlock()
	var member bool
	m.fsm.read(func(st *state.State) { _, member = st.NodeByID(n.ID) })
	if !member {
		return leader.Error(&state.NotFoundError{Kind: "node", Ref: n.ID})
	}
	_, err := m.Propose(ctx, state.Command{UpsertNode: &state.UpsertNode{Node: n}})
	return err
}
