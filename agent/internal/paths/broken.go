package paths

import (
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/shoalnet/shoal/api"
	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

const (
	// brokenAfter is how long a network's setup must fail before the managers hear of it.
	brokenAfter = 2 * time.Second
	// brokenFor is how long a failure counts after the node has lost the network, and so can't try again.
	brokenFor = 5 * time.Minute
)

// broken remembers the networks that this node can't carry.
type broken struct {
	mu       sync.Mutex
	networks map[string]failure // by ID
}

type failure struct {
	why  spec.Cause
	seen time.Time
}

// update takes the overlay's failed objects, and whether WireGuard reaches no node. It returns the faults to report.
func (b *broken) update(v *spec.View, failed []reconcile.ObjectStatus, noTunnels bool, now time.Time) (out []*shoalv1.ReportRequest_Fault) {
	if v == nil {
		return nil
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	failing := map[string]bool{}
	fails := func(id, name, detail string) {
		if b.networks == nil {
			b.networks = map[string]failure{}
		}
		f, known := b.networks[id]
		if !known {
			f.why = cause.Bounded(cause.New(cause.NoNetwork, cause.Network, name, cause.Detail, detail))
		}
		f.seen = now
		b.networks[id], failing[id] = f, true
	}
	for _, o := range failed {
		if o.Owner.Kind != objects.Network || !essential(o.Failure) {
			continue
		}
		if failing[o.Owner.ID] = true; now.Sub(o.Since) >= brokenAfter {
			fails(o.Owner.ID, o.Owner.Name, o.Err)
		}
	}
	for _, n := range v.Networks {
		if n.Encrypted && noTunnels {
			fails(n.ID, n.Name, "no node answers by WireGuard")
		} else if !failing[n.ID] {
			delete(b.networks, n.ID)
		}
	}
	maps.DeleteFunc(b.networks, func(_ string, f failure) bool { return now.Sub(f.seen) > brokenFor })
	for _, id := range slices.Sorted(maps.Keys(b.networks)) {
		out = append(out, &shoalv1.ReportRequest_Fault{Object: id, Cause: api.Cause(b.networks[id].why)})
	}
	return out
}

// noVXLAN returns a fault of all networks if not even the probes can be set up.
func noVXLAN(failed []reconcile.ObjectStatus) []*shoalv1.ReportRequest_Fault {
	for _, o := range failed {
		if o.Owner.Kind == overlay.PathOwner && essential(o.Failure) {
			return []*shoalv1.ReportRequest_Fault{{Cause: api.Cause(cause.Bounded(cause.New(cause.NoNetwork, cause.Detail, o.Err)))}}
		}
	}
	return nil
}

// essential reports whether a failure keeps a network from working. What can't be removed doesn't.
func essential(f *reconcile.Failure) bool {
	if f == nil {
		return false
	}
	op, ok := f.Op.(overlay.Op)
	return ok && op.Verb == overlay.Put
}
