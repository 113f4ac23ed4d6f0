package services

import (
	"context"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/internal/state"
	"github.com/shoalnet/shoal/spec"
)

// steadyAfter is how long no node must have come or gone before services are rebalanced. A line that has just
// returned often fails once more.
const steadyAfter = 10 * time.Second

// Rebalance spreads the services that ask for it, after a node has returned, joined or changed, until ctx ends. A new
// leader doesn't know what the last one has missed, so it looks once, too.
func Rebalance(ctx context.Context, h *leader.Host) {
	var r arrivals
	var nodes []spec.Node
	var index uint64
	for sleep.Beat(ctx, time.Second) {
		var uneven []spec.Service
		h.Read(func(st *state.State) {
			if st.Index() != index {
				index, nodes = st.Index(), st.AppendNodes(nodes[:0])
				r.note(nodes, time.Now())
			}
			if r.due(time.Now()) {
				uneven, r.open = st.Uneven()
			}
		})
		for _, v := range uneven {
			h.Log.Info("rebalancing a service", "service", v.Spec.Name)
			cmd := &state.UpdateService{Ref: v.ID, Version: v.Version, Rebalance: true, Now: time.Now().UnixMilli()}
			if _, err := h.Propose(ctx, state.Command{UpdateService: cmd}); err != nil {
				h.Log.Debug("can't rebalance a service; retrying", "service", v.Spec.Name, "error", err)
				r.open = true
			}
		}
	}
}

// arrivals follows the nodes that take replicas.
type arrivals struct {
	takers map[string]uint64 // their versions, by ID
	open   bool              // one has come since all services were last spread
	next   time.Time         // of the next look at them
}

// note counts each changed node as come, because it may have been away between two looks.
func (a *arrivals) note(nodes []spec.Node, now time.Time) {
	takers, came := make(map[string]uint64, len(nodes)), false
	for i := range nodes {
		if n := &nodes[i]; n.Status == spec.NodeReady && n.Availability == spec.AvailabilityActive && n.CutOff == nil && n.DiskFault == "" {
			was, known := a.takers[n.ID]
			takers[n.ID], came = n.Version, came || !known || was != n.Version
		}
	}
	if came || len(takers) != len(a.takers) {
		a.next = now.Add(steadyAfter)
	}
	a.takers, a.open = takers, a.open || came
}

// due reports whether to look at the services now.
func (a *arrivals) due(now time.Time) bool {
	if !a.open || now.Before(a.next) {
		return false
	}
	a.next = now.Add(steadyAfter)
	return true
}
