package ipvs

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
	"github.com/shoalnet/shoal/vip/internal/kern"
)

const mapMarks = "marks"

// Chains that others jump to.
const (
	chainShow    = "show-counted"
	chainRestore = "restore"
)

// Offsets and flags: RFC 9293 (TCP), RFC 792 and 4443 (ICMP).
const (
	tcpFlags = 13
	tcpSYN   = 0x02
	tcpRST   = 0x04
	tcpACK   = 0x10
	icmpCsum = 2
	icmpHdr  = 8 // the quoted packet begins here
)

// Registers of 16 octets.
const first, second = 1, 2

var (
	isTCP       = nft.L4Proto(unix.IPPROTO_TCP)
	translated  = nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpNeq)
	isNew       = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitNEW, expr.CmpOpNeq)
	established = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitESTABLISHED, expr.CmpOpNeq)
	counted     = nft.CTBits(expr.CtKeyMARK, reserved.MarkCounted, expr.CmpOpNeq)
	fromClient  = nft.CTDirection(0)
	fromReplica = nft.CTDirection(1)

	// swapPorts leaves the checksum right.
	swapPorts = nft.Of(nft.LoadTransport(first, 0, 2), nft.LoadTransport(second, 2, 2), store(second, 0, 2), store(first, 2, 2))
)

// rules is the table of one network and family, but for the elements of servers.
func rules(n vip.Network, f kern.Family) nft.Ruleset {
	mark := nftables.TypeMark
	refused := kern.RefusedChain(n, f)
	// IPVS has no service for it at this moment. Conntrack must not keep a connection that leads nowhere.
	refused.Rules = slices.Insert(refused.Rules, 0, nft.Join(nft.SAddr(expr.CmpOpEq, standIns(f)), translated, nft.Drop))
	return nft.Ruleset{Family: f.NF, Name: kern.Table,
		Sets:   []nft.Set{{Name: mapMarks, Key: f.Type, Data: &mark}, kern.LeavingSet(f), kern.HairpinSet(n, f), kern.RefusedSet(f)},
		Chains: slices.Concat(choosing(n, f), counting(f), []nft.Chain{refused, kern.HairpinChain(n, f)})}
}

// choosing are the chains that lead a connection's first packet through IPVS.
func choosing(n vip.Network, f kern.Family) []nft.Chain {
	anywhere := standIns(f).Addr().Next()
	count := nft.Join(nft.Of(&expr.Meta{Key: expr.MetaKeyMARK, Register: first}), nft.Masked(spec.MarkKindMask, leastConn.kind), nft.Of(
		&expr.Ct{Key: expr.CtKeyMARK, Register: first},
		bits(binary.NativeEndian.AppendUint32(nil, ^reserved.MarkCounted), binary.NativeEndian.AppendUint32(nil, reserved.MarkCounted)),
		&expr.Ct{Key: expr.CtKeyMARK, Register: first, SourceRegister: true}))
	chosen := nft.DAddr(expr.CmpOpEq, netip.PrefixFrom(anywhere, anywhere.BitLen()))

	// A quoted IPv4 header keeps its checksum: new kernels let rules correct only that of ICMP.
	quoted := store(first, icmpHdr+f.Src, f.Len)
	quoted.CsumType, quoted.CsumOffset = expr.CsumTypeInet, icmpCsum
	return []nft.Chain{
		nft.At(reserved.Choose, nft.Join(kern.Protocols, nft.Of(
			f.LoadDst(first), markOfVIP, &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: first},
			&expr.Immediate{Register: first, Data: anywhere.AsSlice()},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.AF), RegAddrMin: first}))),
		nft.At(reserved.Chosen, nft.Join(chosen, nft.Of(loadVIP(f), f.StoreDst(first)), count)),
		nft.At(reserved.Refuse, slices.Insert(kern.Refusals(n, f), 0,
			nft.Join(translated, isNew, nft.Of(f.LoadSrc(first), standIn(f), f.StoreSrc(first)), nft.Accept))...),
		nft.At(reserved.FromIPVS, nft.Join(nft.SAddr(expr.CmpOpEq, standIns(f)), nft.Of(loadClient(f), f.StoreSrc(first)))),
		nft.At(reserved.IPVSErrors, nft.Join(nft.L4Proto(f.ICMP), nft.DAddr(expr.CmpOpEq, standIns(f)), translated,
			nft.Of(loadClient(f), f.StoreDst(first), quoted))),
	}
}

// counting are the chains that show IPVS a packet as if it were an answer to the client's stand-in, and then undo that.
func counting(f kern.Family) []nft.Chain {
	toStandIn := nft.Of(loadClient(f), standIn(f), f.StoreDst(first))
	flags := nft.LoadTransport(first, tcpFlags, 1)
	hasAny := func(of byte) nft.Rule {
		return nft.Join(isTCP, nft.Of(flags, bits([]byte{of}, []byte{0}), &expr.Cmp{Op: expr.CmpOpNeq, Register: first, Data: []byte{0}}))
	}
	// Nothing verifies the checksum before the flag is taken back.
	setRST := func(to byte) nft.Rule {
		return nft.Of(flags, bits([]byte{^byte(tcpRST)}, []byte{to}), store(first, tcpFlags, 1))
	}
	return []nft.Chain{
		nft.At(reserved.Show,
			nft.Join(counted, nft.Goto(chainShow)),
			nft.Join(hasAny(tcpSYN|tcpRST), fromReplica, nft.Of(loadVIP(f), markOfVIP), setRST(tcpRST), toStandIn)),
		{Name: chainShow, Rules: []nft.Rule{
			nft.Join(nft.L4Proto(unix.IPPROTO_SCTP), nft.Return),
			nft.Join(established, fromClient, swapPorts, nft.Of(loadReplica(f), f.StoreSrc(first))),
			nft.Join(established, toStandIn),
		}},
		nft.At(reserved.Shown, nft.Join(nft.DAddr(expr.CmpOpEq, standIns(f)), translated, established, nft.Jump(chainRestore))),
		{Name: chainRestore, Rules: []nft.Rule{
			nft.Join(fromClient, swapPorts, nft.Of(loadClient(f), f.StoreSrc(first), loadReplica(f), f.StoreDst(first)), nft.Return),
			nft.Of(loadReplica(f), f.StoreSrc(first), loadClient(f), f.StoreDst(first)),
			nft.Join(hasAny(tcpSYN), setRST(0)),
		}},
	}
}

// loadClient loads the client's address from conntrack.
func loadClient(f kern.Family) expr.Any {
	return nft.CTOrig{Key: keyOf(f, unix.NFT_CT_SRC_IP, unix.NFT_CT_SRC_IP6), Reg: first}
}

func loadVIP(f kern.Family) expr.Any {
	return nft.CTOrig{Key: keyOf(f, unix.NFT_CT_DST_IP, unix.NFT_CT_DST_IP6), Reg: first}
}

func loadReplica(f kern.Family) expr.Any {
	return nft.CTReply{Key: keyOf(f, unix.NFT_CT_SRC_IP, unix.NFT_CT_SRC_IP6), Reg: first}
}

func keyOf(f kern.Family, v4, v6 uint32) uint32 {
	if f.V6 {
		return v6
	}
	return v4
}

// markOfVIP looks the loaded address up, and loads its mark.
var markOfVIP = &expr.Lookup{SourceRegister: first, DestRegister: first, IsDestRegSet: true, SetName: mapMarks}

// standIns has the addresses by which IPVS knows clients.
func standIns(f kern.Family) netip.Prefix {
	if f.V6 {
		return reserved.StandIns6
	}
	return reserved.StandIns
}

// standIn replaces the first octet of the loaded address.
func standIn(f kern.Family) expr.Any {
	keep := slices.Repeat([]byte{0xff}, int(f.Len))
	keep[0] = 0
	return bits(keep, standIns(f).Addr().AsSlice())
}

// bits keeps some bits of the first register, and then flips some.
func bits(keep, flip []byte) expr.Any {
	return &expr.Bitwise{SourceRegister: first, DestRegister: first, Len: uint32(len(keep)), Mask: keep, Xor: flip}
}

// store writes to the transport header, and corrects no checksum.
func store(reg, off, n uint32) *expr.Payload {
	return &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: reg, Base: expr.PayloadBaseTransportHeader, Offset: off, Len: n}
}
