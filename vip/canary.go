package vip

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/spec"
)

// weighVersions is weigh for a service that may have a canary. Weights and preferences then apply within each
// version, and the canary's weights add up to its share. A version without a replica leaves everything to the other.
func (c *chooser) weighVersions(s *spec.Service, all []taker) map[netip.Addr]int {
	if s.Canary == nil {
		return c.weigh(s, all)
	}
	var stable, canary []taker
	for _, t := range all {
		if t.canary {
			canary = append(canary, t)
		} else {
			stable = append(stable, t)
		}
	}
	switch percent := s.Canary.Percent; {
	case len(canary) == 0 || len(stable) > 0 && percent <= 0:
		return c.weigh(s, stable)
	case len(stable) == 0 || percent >= 100:
		return c.weigh(s, canary)
	default:
		return share(c.weigh(s, stable), c.weigh(s, canary), percent)
	}
}

// share joins the weights of two versions, so that the canary's are exactly a percentage of their sum. If that sum
// would be too large, it rounds the weights within each version.
func share(stable, canary map[netip.Addr]int, percent int) map[netip.Addr]int {
	out := map[netip.Addr]int{}
	fill := func(unit int) {
		spread(out, stable, (100-percent)*unit)
		spread(out, canary, percent*unit)
		divide(out)
	}
	if fill(sum(stable) * sum(canary)); sum(out) > maxSlots {
		fill(max(maxSlots, 2*len(out)) / 100)
	}
	return out
}

// spread gives addresses a number of slots by their weights. Each gets its exact part, rounded up or down.
func spread(into, weights map[netip.Addr]int, slots int) {
	total, passed, given := int64(sum(weights)), int64(0), int64(0)
	for _, a := range slices.SortedFunc(maps.Keys(weights), netip.Addr.Compare) {
		passed += int64(weights[a])
		due := passed * int64(slots) / total
		into[a], given = int(due-given), due
	}
}

func sum(weights map[netip.Addr]int) (n int) {
	for _, w := range weights {
		n += w
	}
	return n
}
