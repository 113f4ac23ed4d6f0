package kern

import (
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/vip"
)

// SetHairpin has each local endpoint, as both source and destination.
const SetHairpin = "hairpin"

// HairpinSet is SetHairpin with its elements.
func HairpinSet(n vip.Network, f Family) nft.Set {
	set := nft.Set{Name: SetHairpin, Key: nftables.MustConcatSetType(f.Type, f.Type), Fixed: true}
	for _, a := range Locals(n, f) {
		set.Elems = append(set.Elems, nft.Key(slices.Concat(a.AsSlice(), a.AsSlice())))
	}
	return set
}

// ReadHairpins adds the elements of SetHairpin to what was observed of a network.
func ReadHairpins(elems []nft.Elem, f Family, have *vip.Network) {
	for _, e := range elems {
		if a, b, ok := Pair(e.Key, f); ok && a == b {
			have.Locals = append(have.Locals, a)
		} else {
			have.Fault = "set " + SetHairpin + " has an element that is not ours"
		}
	}
}

// HairpinChain gives another source to a backend that is balanced to itself. Its kernel would drop packets from its
// own address.
func HairpinChain(n vip.Network, f Family) nft.Chain {
	a, ok := Hairpin(n, f)
	if !ok {
		return nft.At(reserved.Hairpin)
	}
	return nft.At(reserved.Hairpin, nft.Join(nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpNeq), nft.Of(
		f.LoadSrc(f.Reg(0)), f.LoadDst(f.Reg(1)),
		&expr.Lookup{SourceRegister: f.Reg(0), SetName: SetHairpin},
		&expr.Immediate{Register: 1, Data: a.AsSlice()},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.AF), RegAddrMin: 1})))
}

// Refusals are the rules that refuse UDP and SCTP at a VIP without backends. Conntrack keeps no entry of what they
// refuse, so a client that keeps sending is balanced once there is a backend.
func Refusals(n vip.Network, f Family) (rules []nft.Rule) {
	for _, p := range n.Subnets {
		if p.Addr().Is6() != f.V6 {
			continue
		}
		for _, r := range refusals(f) {
			x := nft.L4Proto(r.proto)
			if r.proto == unix.IPPROTO_SCTP {
				x = nft.Join(x, nft.Of(nft.LoadTransport(1, sctpChunk, 1), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{sctpINIT}}))
			}
			for _, g := range n.Gateways {
				if g.Is4() != f.V6 {
					x = nft.Join(x, nft.Of(f.LoadDst(1), &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: g.AsSlice()}))
				}
			}
			rules = append(rules, nft.Join(x, nft.DAddr(expr.CmpOpEq, p), nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: r.code})))
		}
	}
	return rules
}

// refusal is how chain input refuses a protocol: with a code of ICMP's
// "destination unreachable" (RFC 792, RFC 4443).
type refusal struct {
	name        string
	proto, code byte
}

// refusals of one family. UDP is refused with "port unreachable". SCTP ignores
// that, but a client that just sent INIT takes "protocol unreachable" for an
// abort (RFC 9260 section 10); ICMPv6 has no such code. All other SCTP is the
// local stack's to answer: it aborts an association that it does not know,
// which is how one ends whose backend was removed.
func refusals(f Family) []refusal {
	if f.V6 {
		return []refusal{{"udp", unix.IPPROTO_UDP, 4}}
	}
	return []refusal{{"udp", unix.IPPROTO_UDP, 3}, {"sctp", unix.IPPROTO_SCTP, 2}}
}

// The first chunk's type follows the common header of SCTP; INIT is always
// alone in its packet (RFC 9260 sections 3 and 3.2).
const (
	sctpChunk = 12
	sctpINIT  = 1
)
