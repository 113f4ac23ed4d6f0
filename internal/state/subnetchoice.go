package state

import (
	"cmp"
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/ipam"
)

// GuideSubnet adds the ranges that a subnet from the pools should avoid to a command's HostRoutes. It leaves a command
// alone that has an IPv4 subnet. resolvers are those of the nodes.
func (s *State) GuideSubnet(c *CreateNetwork, resolvers []netip.Addr) {
	chosen := slices.ContainsFunc(c.Network.Subnets, func(p netip.Prefix) bool { return p.Addr().Is4() })
	if chosen || s.cluster == nil || c.Network.OnLAN() {
		return
	}
	if shared := s.bridgeSubnet(c); shared.IsValid() {
		c.Network.Subnets = []netip.Prefix{shared}
		return
	}
	near := slices.AppendSeq(slices.Clone(resolvers), maps.Keys(s.surroundings.addrs))
	taken := s.blocks(slices.AppendSeq(slices.Clone(c.HostRoutes), maps.Keys(s.surroundings.subnets)))
	c.HostRoutes = slices.Concat(c.HostRoutes, ipam.Shunned(s.cluster.Pools, s.cluster.SubnetSize, taken, near))
}

// GuideSubnet is [State.GuideSubnet] for the default network. near has the addresses of the first node and its resolvers.
func (c *InitCluster) GuideSubnet(near []netip.Addr) {
	near = slices.Clone(near)
	for _, p := range c.HostRoutes {
		if p.Bits() >= 16 { // the node's own subnets are among these
			near = append(near, p.Addr())
		}
	}
	pools, bits := c.Cluster.Pools, cmp.Or(c.Cluster.SubnetSize, ipam.DefaultBits)
	if ipam.ValidatePools(pools, bits) == nil {
		c.HostRoutes = slices.Concat(c.HostRoutes, ipam.Shunned(pools, bits, New().blocks(c.HostRoutes), near))
	}
}
