package nft

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

// errLeastConn: rules can't compare how many connections backends have.
var errLeastConn = errors.New("load balancing mode least-conn needs IPVS, which this node doesn't use ('shoal info' shows why): it balances round robin instead")

// able returns the policy that is carried out for p, with an error if that is another one.
func able(p vip.Policy) (vip.Policy, error) {
	if p.Mode == spec.BalanceLeastConn {
		return vip.Policy{Affinity: p.Affinity}, errLeastConn
	}
	return p, nil
}

const memoryPrefix = "clients-"

// memoryOf names the map that remembers a VIP's clients.
func memoryOf(v netip.Addr) string { return memoryPrefix + strings.ReplaceAll(v.String(), ":", "_") }

// remembers tells whether a VIP may have such a map.
func remembers(have vip.Server) bool {
	return have.Policy.Affinity > 0 || have.Policy == vip.Unknown || have.Fault != ""
}

// takers lists the backends that take connections.
func takers(s vip.Server) []vip.Backend {
	return slices.DeleteFunc(slices.Clone(s.Backends), func(b vip.Backend) bool { return b.Weight <= 0 })
}

// other begins the comments of balancers that aren't plain round robin.
const other = "lb "

// balancer is what spreads a VIP's connections over bs, in order of address. Its comments say
// reliably what it does.
func balancer(f kern.Family, v netip.Addr, p vip.Policy, bs []vip.Backend) (nft.Balancer, []nft.Rule) {
	shares, equal := make([]nft.Share, len(bs)), true
	for i, b := range bs {
		shares[i], equal = nft.Share{Addr: b.Addr, Weight: b.Weight}, equal && b.Weight == 1
	}
	b := nft.Balancer{V6: f.V6, Timeout: p.Affinity}
	switch p.Mode {
	case spec.BalanceRandom:
		b.Pick = nft.AtRandom
	case spec.BalanceHash:
		b.Pick = nft.ByClient
	}
	if p.Affinity > 0 {
		b.Memory = memoryOf(v)
	}
	b.Slots = nft.Slots(b.Pick, shares)
	rules := b.Rules()
	for i, r := range rules {
		says := "rr " + strconv.Itoa(len(bs))
		if !equal || p != (vip.Policy{}) {
			says = fmt.Sprintf("%s%d", other, i)
		}
		rules[i].Comment = says + " " + nft.Digest(f.NF, r.Exprs...)
	}
	return b, rules
}

// balance adds the rules that spread connections, before the others of the chain (see
// nft.Handles). Round robin begins to count at slot 0, on every node and after every change, so
// the slots are shuffled: else the first connections of all nodes, which may be the ones that
// last, would meet at the lowest address.
func balance(t *nft.Tx, f kern.Family, v netip.Addr, p vip.Policy, bs []vip.Backend) {
	b, says := balancer(f, v, p, bs)
	if b.Pick == nft.InTurn {
		if len(b.Slots) == len(bs) {
			rand.Shuffle(len(b.Slots), func(i, j int) { b.Slots[i], b.Slots[j] = b.Slots[j], b.Slots[i] })
		} else {
			n := rand.IntN(len(b.Slots))
			b.Slots = slices.Concat(b.Slots[n:], b.Slots[:n])
		}
	}
	if b.Memory != "" {
		t.Remember(b.Memory, f.V6)
	}
	t.AddChain(nft.Chain{Name: chainOf(v)})
	rules := b.Rules()
	for i := len(rules) - 1; i >= 0; i-- {
		rules[i].Comment = says[i].Comment
		t.InsertRule(chainOf(v), rules[i])
	}
}

// forget adds to t the deletion of the map that remembers a VIP's clients, if there is one.
func forget(t *nft.Tx, f kern.Family, v netip.Addr) {
	t.Remember(memoryOf(v), f.V6) // so that deleting it can't fail
	t.DelSet(memoryOf(v))
}

// balances tells whether a chain is the one that spreads a VIP's connections over bs.
func balances(c *nft.KernelChain, f kern.Family, v netip.Addr, p vip.Policy, bs []vip.Backend) bool {
	if c.Hook >= 0 || len(bs) == 0 || len(c.Rules) == 0 {
		return false
	}
	_, rules := balancer(f, v, p, bs)
	return slices.EqualFunc(c.Rules, rules, func(h nft.KernelRule, w nft.Rule) bool { return h.Comment == w.Comment })
}

// observeChain reads what a VIP's chain does into s. Only if that is not what is wanted, it reads
// the chain's maps.
func observeChain(f kern.Family, c *nft.KernelChain, want vip.Server, s *vip.Server) error {
	p, _ := able(want.Policy)
	if bs := takers(want); balances(c, f, s.VIP, p, bs) {
		s.Policy, s.Backends = p, append(s.Backends, bs...)
		return nil
	}
	var bs []vip.Backend
	for _, r := range c.Rules {
		for _, set := range r.SetNames() {
			if !strings.HasPrefix(set, "__map") {
				continue
			}
			es, err := kern.Elems(f, set)
			if errors.Is(err, nft.ErrNoSet) {
				continue
			}
			if err != nil {
				return err
			}
			for _, e := range es {
				if b, ok := netip.AddrFromSlice(e.Val); ok && b.Is4() != f.V6 {
					bs = append(bs, vip.Backend{Addr: b, Weight: 1})
				}
			}
		}
	}
	slices.SortFunc(bs, func(a, b vip.Backend) int { return a.Addr.Compare(b.Addr) })
	bs = slices.Compact(bs)
	weighted := slices.Clone(bs)
	for i, b := range weighted {
		if w, ok := want.Backend(b.Addr); ok && w.Weight > 0 {
			weighted[i].Weight = w.Weight
		}
	}
	switch {
	case balances(c, f, s.VIP, vip.Policy{}, bs):
	case balances(c, f, s.VIP, p, weighted):
		s.Policy, bs = p, weighted
	case len(c.Rules) > 0 && strings.HasPrefix(c.Rules[0].Comment, other):
		s.Policy = vip.Unknown
	default:
		s.Fault = "its chain was changed"
	}
	s.Backends = append(s.Backends, bs...)
	return nil
}
