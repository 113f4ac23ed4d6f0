package ipam

import (
	"net/netip"
	"slices"
)

// FirstChoice is the part of DefaultPool that subnets come from while it has room. Clouds, VPNs and other orchestrators
// have their defaults elsewhere.
var FirstChoice = netip.MustParsePrefix("10.56.0.0/14")

// nearBits is the prefix length of the range around a machine in which its company probably has more.
const nearBits = 16

// Shunned returns the IPv4 ranges that the next subnet of some pools should avoid, because tasks may need machines there.
// near has the addresses of the nodes and their resolvers. The ranges shrink until the pools have room beside them.
func Shunned(pools []netip.Prefix, bits int, taken []Block, near []netip.Addr) []netip.Prefix {
	pools = slices.DeleteFunc(slices.Clone(pools), func(p netip.Prefix) bool { return !p.Addr().Is4() })
	around := func(bits int) (out []netip.Prefix) {
		for _, a := range near {
			if p, _ := a.Prefix(bits); slices.ContainsFunc(pools, p.Overlaps) {
				out = append(out, p)
			}
		}
		slices.SortFunc(out, netip.Prefix.Compare)
		return slices.Compact(out)
	}
	choices := [][]netip.Prefix{around(nearBits), around(bits)}
	if slices.Equal(pools, []netip.Prefix{DefaultPool}) {
		choices = slices.Insert(choices, 0, append(beside(FirstChoice, DefaultPool), around(nearBits)...))
	}
	for _, shunned := range choices {
		all := slices.Clone(taken)
		for _, p := range shunned {
			all = append(all, Block{Prefix: p, Reason: ByHostRoute})
		}
		if _, err := NextSubnet(pools, bits, netip.Prefix{}, all); err == nil {
			return shunned
		}
	}
	return nil
}

// beside returns the prefixes that cover an IPv4 pool except for one part.
func beside(part, pool netip.Prefix) (out []netip.Prefix) {
	for bits := part.Bits(); bits > pool.Bits(); bits-- {
		sibling := part.Addr().As4()
		sibling[(bits-1)/8] ^= 0x80 >> ((bits - 1) % 8)
		out = append(out, netip.PrefixFrom(netip.AddrFrom4(sibling), bits).Masked())
	}
	return out
}
