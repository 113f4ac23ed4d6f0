package agent

import (
	"github.com/shoalnet/shoal/internal/findings"
	"github.com/shoalnet/shoal/trace"
)

// conntrackFindings reports the namespaces whose conntrack table is full, or nearly so.
func conntrackFindings(tracer trace.Walker, places []trace.Place) (out []finding) {
	counter, ok := tracer.(findings.Counter)
	if !ok {
		return nil
	}
	for _, p := range places {
		count, most := counter.Tracked(p.Netns)
		if f, full := findings.Tracking(p.Label, count, most); full {
			out = append(out, finding{"error", f.Message, f.Hint})
		} else if f != nil {
			out = append(out, finding{"warn", f.Message, f.Hint})
		}
	}
	return out
}
