package ipvs

import (
	"encoding/binary"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/nft"
	"github.com/shoalnet/shoal/internal/reserved"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

const (
	mapMarks  = "marks"
	setServed = "served"
	mapSelf   = "self"
	mapBack   = "back"
)

// rules is the table of one network and family, but for the elements of servers.
func rules(n vip.Network, f kern.Family) nft.Ruleset {
	addr, mark := f.Type, nftables.TypeMark
	self := nft.Set{Name: mapSelf, Key: nftables.MustConcatSetType(addr, addr), Data: &addr, Fixed: true}
	back := nft.Set{Name: mapBack, Key: addr, Data: &addr, Fixed: true}
	var pre []nft.Rule
	if as, ok := kern.Hairpin(n, f); ok {
		for _, a := range kern.Locals(n, f) {
			self.Elems = append(self.Elems, nftables.SetElement{Key: slices.Concat(a.AsSlice(), a.AsSlice()), Val: as.AsSlice()})
			back.Elems = append(back.Elems, nftables.SetElement{Key: a.AsSlice(), Val: a.AsSlice()})
		}
		pre = append(pre, nft.Join(
			nft.Of(f.LoadDst(1), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: as.AsSlice()}), kern.Protocols,
			nft.Of(f.LoadSrc(1), &expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: mapBack}, f.StoreDst(1))))
	}
	pre = append(pre,
		nft.Join(nft.Of(f.LoadDst(1)), nft.In(setServed), nft.Jump(toVIP)),
		nft.Join(kern.Protocols, nft.Of(
			f.LoadDst(1),
			&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: mapMarks},
			&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1})))
	return nft.Ruleset{Family: f.NF, Name: kern.Table,
		Sets: []nft.Set{{Name: mapMarks, Key: addr, Data: &mark}, {Name: setServed, Key: addr}, self, back, kern.RefusedSet(f)},
		Chains: []nft.Chain{
			{Name: toVIP, Rules: flips(f, true)},
			{Name: fromVIP, Rules: flips(f, false)},
			nft.At(reserved.Marks, pre...),
			kern.RefusedChain(n, f),
			nft.At(reserved.FromIPVS,
				nft.Join(kern.Protocols, nft.Of(
					f.LoadSrc(f.Reg(0)), f.LoadDst(f.Reg(1)),
					&expr.Lookup{SourceRegister: f.Reg(0), DestRegister: 1, IsDestRegSet: true, SetName: mapSelf},
					f.StoreSrc(1))),
				nft.Join(nft.Of(f.LoadSrc(1)), nft.In(setServed), nft.Jump(fromVIP))),
		}}
}

// Chains that others jump to.
const (
	toVIP   = "to-vip"
	fromVIP = "from-vip"
)

// Offsets: RFC 9293 (TCP), RFC 768 (UDP), RFC 792 and 4443 (ICMP).
const (
	tcpCsum  = 16
	udpCsum  = 6
	icmpCsum = 2
	icmpHdr  = 8 // the quoted packet begins here
)

// flips are the rules that flip the client's port: in packets to a VIP the
// source port, and in ICMP errors the destination port of the packet they
// quote, which came from the VIP; in packets from a VIP the other way round.
func flips(f kern.Family, toVIP bool) []nft.Rule {
	port, quoted := uint32(0), uint32(2)
	if !toVIP {
		port, quoted = 2, 0
	}
	csum := func(op expr.CmpOp) nft.Rule {
		return nft.Of(nft.LoadTransport(2, udpCsum, 2), &expr.Cmp{Op: op, Register: 2, Data: []byte{0, 0}})
	}
	errs, version, mask := []byte{3, 11, 12}, byte(0x45), byte(0xff) // unreachable, time exceeded, parameter problem; no options
	if f.V6 {
		errs, version, mask = []byte{1, 2, 3, 4}, 0x60, 0xf0 // and packet too big
	}
	return []nft.Rule{
		nft.Join(nft.L4Proto(unix.IPPROTO_TCP), flip(port, tcpCsum)),
		// A UDP checksum of zero means none (RFC 768), and must stay zero.
		nft.Join(nft.L4Proto(unix.IPPROTO_UDP), csum(expr.CmpOpNeq), flip(port, udpCsum)),
		nft.Join(nft.L4Proto(unix.IPPROTO_UDP), csum(expr.CmpOpEq), flip(port, 0)),
		nft.Join(nft.L4Proto(f.ICMP), kern.OneOf(nftables.TypeICMPType, nft.LoadTransport(2, 0, 1), errs...), nft.Of(
			nft.LoadTransport(2, icmpHdr, 1),
			&expr.Bitwise{SourceRegister: 2, DestRegister: 2, Len: 1, Mask: []byte{mask}, Xor: []byte{0}},
			&expr.Cmp{Op: expr.CmpOpEq, Register: 2, Data: []byte{version}}),
			kern.OneOf(nftables.TypeInetProto, nft.LoadTransport(2, icmpHdr+f.Next, 1), unix.IPPROTO_TCP, unix.IPPROTO_UDP),
			flip(icmpHdr+f.Hdr+quoted, icmpCsum)),
	}
}

// flipMask is the bits of a port that are flipped. All zero or all one, they
// stay.
const flipMask = 0xf000

// Flip is what the chains do to a client's port.
func Flip(port uint16) uint16 {
	if top := port & flipMask; top == 0 || top == flipMask {
		return port
	}
	return port ^ flipMask
}

// flip flips a client's port at an offset, and corrects the checksum at another; 0: there
// is none.
func flip(off, csum uint32) nft.Rule {
	m := binary.BigEndian.AppendUint16(nil, flipMask)
	zero := []byte{0, 0}
	w := &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: off, Len: 2}
	if csum != 0 {
		w.CsumType, w.CsumOffset = expr.CsumTypeInet, csum
	}
	return nft.Of(
		nft.LoadTransport(1, off, 2),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 2, Len: 2, Mask: m, Xor: zero},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 2, Data: zero},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: 2, Data: m},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 2, Mask: []byte{0xff, 0xff}, Xor: m},
		w,
	)
}
