package mover

import (
	"cmp"
	"context"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// This file has what the node and the managers tell each other about the data that replicas need.

// askTimeout bounds a question that a user's command waits for.
const askTimeout = 5 * time.Second

// guard has the store keep the volumes that the managers name from being replaced by empty ones.
func (m *Mover) guard(guards []*shoalv1.SyncVolumesResponse_Guard) {
	idle := map[string]bool{}
	m.asks = nil
	for _, g := range guards {
		if spec.IsDirectory(g.GetName()) {
			m.asks = append(m.asks, g.GetName())
		} else {
			idle[g.GetName()] = g.GetIdle()
		}
	}
	if err := m.cfg.Store.Guard(idle); err != nil {
		m.cfg.Log.Warn("after a restart, this node may not notice a lost volume", "error", err)
	}
}

// withDirectories adds to a list of volumes the directories that the managers ask for, as far as they fit.
func (m *Mover) withDirectories(ctx context.Context, list []*shoalv1.VolumeCopy) []*shoalv1.VolumeCopy {
	ctx, cancel := context.WithTimeout(ctx, tellTimeout)
	defer cancel()
	for _, path := range m.asks {
		if len(list) >= state.MaxNodeVolumes || ctx.Err() != nil {
			break
		}
		if filled, known := m.cfg.Filled(ctx, path); known {
			list = append(list, &shoalv1.VolumeCopy{Name: path, Empty: !filled})
		}
	}
	return list
}

// annotate adds to a list of volumes which ones are lost, and which were imported.
func (m *Mover) annotate(list []*shoalv1.VolumeCopy) []*shoalv1.VolumeCopy {
	lost := m.cfg.Store.Lost()
	list = slices.DeleteFunc(list, func(v *shoalv1.VolumeCopy) bool { return slices.Contains(lost, v.GetName()) })
	for _, v := range list {
		_, v.Imported = m.imported.Load(v.GetName())
	}
	for _, name := range lost {
		list = append(list, &shoalv1.VolumeCopy{Name: name, Lost: true})
	}
	slices.SortFunc(list, func(a, b *shoalv1.VolumeCopy) int { return cmp.Compare(a.GetName(), b.GetName()) })
	return list
}

// Imported notes that a user has imported a volume. Replicas whose data is lost then start on it.
func (m *Mover) Imported(name string) {
	if m != nil {
		m.imported.Store(name, true)
	}
}

// forgetImports forgets the imports that the managers have heard of.
func (m *Mover) forgetImports(sent []*shoalv1.VolumeCopy) {
	for _, v := range sent {
		if v.GetImported() {
			m.imported.Delete(v.GetName())
		}
	}
}

// Ask returns the copies of some volumes on all nodes, and with needs the names of this node's volumes that services
// return to, sorted.
func (m *Mover) Ask(ctx context.Context, locate []string, needs bool) ([]*shoalv1.VolumeCopy, []string, error) {
	if m == nil || len(locate) == 0 && !needs {
		return nil, nil, nil
	}
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	req := &shoalv1.SyncVolumesRequest{Node: m.cfg.Node, Locate: locate, Needs: needs}
	resp, err := m.cfg.Managers.SyncVolumes(ctx, req)
	if err != nil {
		return nil, nil, err
	}
	return resp.GetLocated(), resp.GetNeeded(), nil
}
