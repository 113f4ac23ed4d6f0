package state

import (
	"maps"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/spec"
)

// checkBalance refuses a load balancing mode that a node can't carry out. was is the spec before.
// Each node balances the connections of its own clients, so all have to be able. A node that
// joins later, and can't, reports it, and balances round robin.
func (s *State) checkBalance(sp, was spec.ServiceSpec) error {
	if sp.Balance.Mode != spec.BalanceLeastConn || was.Balance.Mode == sp.Balance.Mode {
		return nil
	}
	var not []string
	for _, id := range slices.Sorted(maps.Keys(s.nodes)) {
		if n := s.nodes[id]; !n.expelled && n.DataPath != "" && n.DataPath != "ipvs" {
			not = append(not, n.Name)
		}
	}
	if len(not) == 0 {
		return nil
	}
	slices.Sort(not)
	more := ""
	if len(not) > 5 {
		not, more = not[:5], " and others"
	}
	return failf(ErrInvalid, "service %s: load balancing mode %s needs IPVS on every node, and %s%s has none: load the kernel module ip_vs there and restart the agent, or use another mode", sp.Name, sp.Balance.Mode, strings.Join(not, ", "), more)
}
