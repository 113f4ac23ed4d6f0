package state

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/ipam"
	"github.com/shoalnet/shoal/spec"
)

// bridgeSubnet returns the subnet that a node's new bridge shares with those of other nodes, or the zero Prefix. No task
// is on two of them, so they take only one subnet from the pools.
func (s *State) bridgeSubnet(c *CreateNetwork) (shared netip.Prefix) {
	if !spec.IsNodeBridge(c.Network.Name, c.Engine) || len(c.Network.Subnets) > 0 {
		return shared
	}
	all := s.blocks(slices.AppendSeq(slices.Clone(c.HostRoutes), maps.Keys(s.surroundings.subnets)))
	taken := besideOtherBridges(all, s.networks, s.nodes, c.Network)
	seen := map[netip.Prefix]bool{}
	for _, w := range s.networks {
		if spec.IsNodeBridge(w.Name, w.Node) && s.isPoolSubnet(w) {
			seen[w.Subnets[0]] = true
		}
	}
	for _, sub := range slices.SortedFunc(maps.Keys(seen), netip.Prefix.Compare) {
		if ipam.CheckSubnet(sub, taken) == nil {
			return sub
		}
	}
	return shared
}

// isPoolSubnet reports whether a network has one subnet, as the pools give them out. A worker can choose any other.
func (s *State) isPoolSubnet(w *network) bool {
	return len(w.Subnets) == 1 && w.Subnets[0].Bits() == s.cluster.SubnetSize && slices.ContainsFunc(s.cluster.Pools, w.Subnets[0].Overlaps)
}
