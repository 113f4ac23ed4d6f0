package nft

import (
	"slices"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Forwards reports whether some rule can change the destination of an incoming connection.
func (k *Rules) Forwards() bool {
	seen := map[*KernelChain]bool{}
	return slices.ContainsFunc(slices.Concat(k.at(reserved.Prerouting, false), k.at(reserved.Prerouting, true)), func(at place) bool {
		return at.c.Type == reserved.NAT && at.t.translates(at.c, seen)
	})
}

// translates looks for such a rule in a chain, and in those that it jumps to.
func (t *Table) translates(c *KernelChain, seen map[*KernelChain]bool) (found bool) {
	if c == nil || seen[c] {
		return false
	}
	seen[c] = true
	for _, r := range c.Rules {
		r.Each(func(name string, data []byte) {
			switch name {
			case "nat", "redir":
				found = true
			case "target":
				found = found || slices.Contains([]string{"DNAT", "REDIRECT"}, cstr(Attr(data, nftaMatchName)))
			case "immediate":
				found = found || t.translates(t.Chains[cstr(Attr(data, unix.NFTA_IMMEDIATE_DATA, unix.NFTA_DATA_VERDICT, unix.NFTA_VERDICT_CHAIN))], seen)
			}
		})
	}
	return found
}
