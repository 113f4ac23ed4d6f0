package reserved

import "net/netip"

// Folded has the addresses of the packets that package internal/plane/fastpath/tc folds. They are multicast addresses, so an IP stack
// drops such a packet for its source, without forwarding or answering it (RFC 4291, section 2.7).
var Folded = netip.MustParsePrefix("ff53::/16")

// FoldedOf returns a node's part of Folded, by its number. WireGuard accepts these sources only from that node.
func FoldedOf(number int) netip.Prefix {
	a := Folded.Addr().As16()
	a[2], a[3] = byte(number>>8), byte(number)
	return netip.PrefixFrom(netip.AddrFrom16(a), Folded.Bits()+16)
}
