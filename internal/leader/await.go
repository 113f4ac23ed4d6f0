package leader

import (
	"context"
	"slices"

	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// awaited is a node, and the index of the assignment that it should follow.
type awaited struct {
	id, name string
	index    uint64
}

// AwaitNodes waits until the ready nodes follow the changes after an index, or until ctx ends. It returns the names of
// those that don't. A node that missed an earlier wait gets no time until it has caught up, so that a series of calls
// waits only once for a node that hangs.
func (h *Host) AwaitNodes(ctx context.Context, after uint64) (behind []string) {
	var nodes []awaited
	h.Read(func(st *state.State) {
		for _, n := range st.Concerned(after + 1) {
			nodes = append(nodes, awaited{n.ID, n.Name, st.UrgentIndex(n.ID)})
		}
	})
	for ctx.Err() == nil {
		changed, news := h.Changed(), h.Reports.News()
		h.Read(func(st *state.State) {
			nodes = slices.DeleteFunc(nodes, func(a awaited) bool {
				n, _ := st.NodeByID(a.id)
				return n.Status != spec.NodeReady || h.Reports.Applied(a.id) >= a.index
			})
		})
		if !slices.ContainsFunc(nodes, h.Reports.punctual) {
			break
		}
		select {
		case <-ctx.Done():
		case <-changed:
		case <-news:
		}
	}
	for _, a := range nodes {
		h.Reports.missed(a)
		behind = append(behind, a.name)
	}
	return behind
}

// punctual reports whether a node follows all that was awaited from it before.
func (r *Reports) punctual(a awaited) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.applied[a.id] >= r.late[a.id]
}

// missed notes that a node was awaited in vain.
func (r *Reports) missed(a awaited) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.applied[a.id] >= r.late[a.id] {
		r.late[a.id] = a.index
	}
}
