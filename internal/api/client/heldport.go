package client

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/diagnosis/cause"
	"github.com/shoalnet/shoal/internal/diagnosis/cause/causeof"
	"github.com/shoalnet/shoal/spec"
)

// heldPatience is how long another program may keep a published port of a service that is otherwise done. It may be
// ending, and nodes look for it once a second.
const heldPatience = 3 * time.Second

// heldPorts judges a service at whose published ports other programs answer.
type heldPorts struct{ since time.Time }

// judge returns the progress of a service whose ports are its own. It first waits for the others, and then fails.
func (h *heldPorts) judge(name string, now Convergence) (Convergence, error) {
	var first *shoalv1.NodeFault
	var nodes []string
	for _, f := range now.Faults {
		if now.Done && causeof.Fault(f).Code == cause.PortHeld {
			nodes = append(nodes, f.GetNode())
			first = cmp.Or(first, f)
		}
	}
	if first == nil {
		h.since = time.Time{}
		return now, nil
	}
	h.since = cmp.Or(h.since, time.Now())
	now = Convergence{Line: now.Line, Reason: first.GetNode() + ": " + first.GetMessage()}
	if time.Since(h.since) < heldPatience {
		return now, nil
	}
	return now, fmt.Errorf("service %s runs, but another program answers at its published port on %s: %s",
		name, spec.Few(slices.Compact(nodes)), first.GetMessage())
}
