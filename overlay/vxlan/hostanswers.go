package vxlan

import (
	"net/netip"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/overlay"
)

// A node's program with a UDP socket on 0.0.0.0 answers a task from the address of the egress link. The task has asked
// another address, so conntrack takes the answer for a new flow, which reaches no task. The host therefore remembers which
// address each flow has asked, and corrects the answers before conntrack sees them.

// mapsAsked have the address that a flow has asked, by the client's port, the server's port and the client's address. The
// key is whether that is of IPv6. nft(8) up to 1.0.6 aborts when it loads a saved rule that updates a map whose key begins
// with an IPv6 address.
var mapsAsked = map[bool]string{false: "asked", true: "asked6"}

// ipsConfirmed is IPS_CONFIRMED of linux/netfilter/nf_conntrack_common.h. Only a flow's first packet lacks it.
const ipsConfirmed = 1 << 3

// correctAnswers adds a map to a table of the host. It returns the rules for tasks' packets to the node, and those for all
// packets of the node. links are the egress links' addresses of one IP version.
func correctAnswers(rs *nft.Ruleset, links ...netip.Prefix) (in, out []nft.Rule) {
	if !nft.Rewrites() {
		return nil, nil
	}
	v6 := links[0].Addr().Is6()
	mapAsked := mapsAsked[v6]
	addr := nft.AddrType(v6)
	rs.Sets = append(rs.Sets, nft.Set{Name: mapAsked, Learns: true, Timeout: askedFor, Size: askedMost, Data: &addr,
		Key: nftables.MustConcatSetType(nftables.TypeInetService, nftables.TypeInetService, addr)})

	const key, value = unix.NFT_REG32_00, unix.NFT_REG32_08
	question := nft.Of(nft.LoadTransport(key, atSourcePort, 2), nft.LoadTransport(key+1, atDestPort, 2), nft.LoadSrc(v6, key+2))
	answer := nft.Of(nft.LoadTransport(key, atDestPort, 2), nft.LoadTransport(key+1, atSourcePort, 2), nft.LoadDst(v6, key+2))
	change := func(op uint32, server expr.Any) nft.Rule {
		return nft.Of(server, &expr.Dynset{SrcRegKey: key, SrcRegData: value, SetName: mapAsked, Operation: op})
	}
	udp := r(nft.NFProto(v6), nft.L4Proto(unix.IPPROTO_UDP))

	// An update keeps an element's value, so a new flow first removes the element of an earlier flow with its ports.
	first := nft.CTBits(expr.CtKeySTATUS, ipsConfirmed, expr.CmpOpEq)
	in = []nft.Rule{
		r(udp, first, question, change(nft.DynsetDelete, nft.LoadDst(v6, value))),
		r(udp, question, change(unix.NFT_DYNSET_OP_UPDATE, nft.LoadDst(v6, value))),
	}
	for _, p := range links {
		// A device's name costs more than an address.
		out = append(out, r(saddr(p), nft.L4Proto(unix.IPPROTO_UDP), nft.OIF(overlay.HostPrefix+"*"),
			answer, nft.Of(&expr.Lookup{SourceRegister: key, DestRegister: 1, IsDestRegSet: true, SetName: mapAsked}, storeSource(v6)),
			answer, change(unix.NFT_DYNSET_OP_UPDATE, nft.LoadSrc(v6, value))))
	}
	return in, out
}
