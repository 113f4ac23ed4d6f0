package checks

import (
	"context"

	"github.com/shoalnet/shoal/agent/internal/ownnet"
	"github.com/shoalnet/shoal/internal/diagnosis/findings"
	"github.com/shoalnet/shoal/internal/feature/trace"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// Conntrack checks that the node's namespaces have room for more connections.
func Conntrack(tracer trace.Walker) doctor.Check {
	return func(_ context.Context, n *doctor.Node, r *doctor.Report) {
		if v := n.View(); v != nil {
			r.Add("conntrack", conntrackFindings(tracer, ownnet.Places(v).Places)...)
		}
	}
}

// conntrackFindings reports the namespaces whose conntrack table is full, or nearly so.
func conntrackFindings(tracer trace.Walker, places []trace.Place) (out []doctor.Finding) {
	counter, ok := tracer.(findings.Counter)
	if !ok {
		return nil
	}
	for _, p := range places {
		count, most := counter.Tracked(p.Netns)
		if f, full := findings.Tracking(p.Label, count, most); full {
			out = append(out, doctor.Error(f.Message, f.Hint))
		} else if f != nil {
			out = append(out, doctor.Warn(f.Message, f.Hint))
		}
	}
	return out
}
