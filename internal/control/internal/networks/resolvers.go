package networks

import (
	"net/netip"
	"slices"
	"sync"

	shoalv1 "github.com/shoalnet/shoal/api/shoal/v1"
	"github.com/shoalnet/shoal/internal/leader"
	"github.com/shoalnet/shoal/spec"
)

// maxResolvers bounds what is kept of one node.
const maxResolvers = 8

// Resolvers has the nodes' resolvers. Nodes repeat them in each report, so the leader keeps them only in memory.
type Resolvers struct {
	// Own returns those of this machine. It may be nil.
	Own func() []netip.Addr

	mu     sync.Mutex
	byNode map[string][]netip.Addr
}

var _ leader.Hearer = (*Resolvers)(nil)

// Hear takes a node's resolvers.
func (r *Resolvers) Hear(n spec.Node, report *shoalv1.ReportRequest) {
	var addrs []netip.Addr
	for _, text := range report.GetResolvers()[:min(len(report.GetResolvers()), maxResolvers)] {
		if a, err := netip.ParseAddr(text); err == nil {
			addrs = append(addrs, a)
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.byNode == nil {
		r.byNode = map[string][]netip.Addr{}
	}
	r.byNode[n.ID] = addrs
}

// All returns the resolvers of all nodes.
func (r *Resolvers) All() (all []netip.Addr) {
	if r.Own != nil {
		all = slices.Clone(r.Own())
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, addrs := range r.byNode {
		all = append(all, addrs...)
	}
	return all
}
