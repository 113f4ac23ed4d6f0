package kern

import (
	"fmt"
	"net/netip"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/vip"
)

// Scope is the virtual IPs of a namespace that are read. It has whether each one's address is on lo, as far as
// notices have told. A nil Scope is all of them, and what they share.
type Scope map[netip.Addr]bool

// Addrs returns the virtual IPs that are addresses of lo.
func (s Scope) Addrs(n vip.Network) (map[netip.Addr]bool, error) {
	if s == nil {
		return Addrs(n)
	}
	out := map[netip.Addr]bool{}
	for a, there := range s {
		if a.Is6() { // its notice comes late
			found, err := nl.LoAddr6(a)
			if err != nil {
				return nil, fmt.Errorf("look up address %s of lo: %w", a, err)
			}
			there = isVIP(n, found)
		}
		if there {
			out[a] = true
		}
	}
	return out, nil
}

// Table reads our table of one family. Within a Scope it has only the chains of the virtual IPs, which chainOf names
// unless it is nil.
func (s Scope) Table(f Family, chainOf func(netip.Addr) string) (*nft.Table, error) {
	if s == nil {
		return Read(f)
	}
	t := &nft.Table{Family: f.NF, Name: Table, Chains: map[string]*nft.KernelChain{}}
	for a := range s {
		if chainOf == nil || a.Is6() != f.V6 {
			continue
		}
		c, err := nft.ReadChain(f.NF, Table, chainOf(a))
		if err != nil {
			return nil, err
		}
		if c != nil {
			t.Chains[c.Name] = c
		}
	}
	return t, nil
}

// Elems reads the elements of a set whose keys are virtual IPs.
func (s Scope) Elems(f Family, set string) (out []nft.Elem, err error) {
	if s == nil {
		return Elems(f, set)
	}
	for a := range s {
		if a.Is6() != f.V6 {
			continue
		}
		found, err := nft.Find(f.NF, Table, set, a.AsSlice())
		if err != nil {
			return nil, err
		}
		out = append(out, found...)
	}
	return out, nil
}
