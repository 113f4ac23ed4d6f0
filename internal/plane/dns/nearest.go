package dns

import (
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// nearest returns the claims to a name that count on the asker's node. The default network stands for each node's own
// bridge: there a node's own container hides others of its name, and the names of a worker's containers stay on the worker.
// qualified is set if the question names a node.
func (z *Zone) nearest(who side, network, name string, qualified bool, claims []claim) []claim {
	if len(claims) == 0 || len(claims) == 1 && !who.near && (claims[0].ep == nil || !claims[0].ep.byWorker) {
		return claims
	}
	here := func(c claim) bool { return c.ep != nil && c.ep.node == who.node }
	ofWorker := claim.ofWorker
	hidden := func(c claim) bool { return ofWorker(c) && !here(c) }
	switch n := z.networks[network]; {
	case who.near:
		hidden = func(c claim) bool { return !here(c) }
	case n == nil || n.name != spec.DefaultNetwork:
		// The managers have checked its other names. A host name with a dot could hide a host outside of the cluster.
		hidden = func(c claim) bool {
			return ofWorker(c) && !here(c) && c.kind == claimWeak && strings.Contains(name, ".")
		}
	case !qualified && slices.ContainsFunc(claims, func(c claim) bool { return c.kind == claimTask && here(c) }):
		hidden = func(c claim) bool { return !here(c) && (ofWorker(c) || c.kind == claimTask) }
	}
	return without(claims, hidden)
}
