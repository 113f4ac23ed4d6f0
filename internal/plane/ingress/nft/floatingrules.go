package nft

import (
	"encoding/binary"
	"net/netip"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

// Sets and chains of the host's table for floating addresses.
const (
	setFloating  = "floating"
	setServed    = "floating-served"
	mapFirst     = "floating-first"   // to the gateway of a Hop
	mapNext      = "floating-next"    // the same
	mapWitness   = "floating-witness" // the same
	setCopied    = "copied"           // connections that the witness has heard of lately
	setWitnessed = "witnessed"        // connections of other nodes
	mapAliases   = "egress-aliases"

	chainUnknown = "floating-unknown"
	chainAbsent  = "floating-absent"
	chainCopy    = "floating-copy"
)

// Limits of the witness. A connection that has been silent for longer than it is remembered is left to
// TCP's keepalive.
const (
	copyEvery       = 30 * time.Second
	copiesPerSecond = 2000
	maxCopyLen      = 256 // bytes: each connection has such packets, and they need no fragments
	witnessedFor    = minEstablished * time.Second
	maxRemembered   = 1 << 18
)

// Offsets and flags of TCP (RFC 9293), and of the TTL or hop limit.
const (
	tcpSeq   = 4
	tcpFlags = 13
	tcpFIN   = 0x01
	tcpSYN   = 0x02
	tcpRST   = 0x04
	tcpACK   = 0x10
	ipTTL    = 8
	ip6Hops  = 7
)

// Values that golang.org/x/sys/unix lacks (linux/netfilter/nf_tables.h, nf_conntrack_common.h).
const (
	ipsSrcNAT = 1 << 4
)

var (
	isTCP         = nft.L4Proto(unix.IPPROTO_TCP)
	notSYN        = flags(tcpSYN|tcpACK, expr.CmpOpNeq, tcpSYN)
	closes        = flags(tcpFIN|tcpRST, expr.CmpOpNeq, 0)
	resetTCP      = nft.Of(&expr.Reject{Type: unix.NFT_REJECT_TCP_RST})
	ctInvalid     = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitINVALID, expr.CmpOpNeq)
	ctEstablished = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitESTABLISHED, expr.CmpOpNeq)
	setMark       = &expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1}
	markLocal     = nft.Of(&expr.Immediate{Register: 1, Data: u32(reserved.MarkFloating)}, setMark)
	notMarkLocal  = nft.Of(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1},
		compare(expr.CmpOpNeq, u32(reserved.MarkFloating)...))
)

// compare compares register 1.
func compare(op expr.CmpOp, data ...byte) expr.Any { return &expr.Cmp{Op: op, Register: 1, Data: data} }

// flags matches TCP segments by some of their flags.
func flags(mask byte, op expr.CmpOp, value byte) nft.Rule {
	return r(isTCP, nft.Of(nft.LoadTransport(1, tcpFlags, 1),
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 1, Mask: []byte{mask}, Xor: []byte{0}}, compare(op, value)))
}

// lookUp replaces register 1 by what a map has for it. The rule doesn't match if the map lacks the key.
func lookUp(set string) expr.Any {
	return &expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: set}
}

// flowKey loads a packet's addresses and ports for a concatenation. back swaps source and destination.
func (f fam) flowKey(back bool) nft.Rule {
	n := f.words()
	src, dst, sport, dport := reg(0), reg(n), reg(2*n), reg(2*n+1)
	if back {
		src, dst, sport, dport = dst, src, dport, sport
	}
	loads := []expr.Any{nft.LoadSrc(bool(f), src), nft.LoadDst(bool(f), dst),
		nft.LoadTransport(sport, 0, 2), nft.LoadTransport(dport, 2, 2)}
	if back { // nft(8) expects a concatenation's parts in order
		loads = []expr.Any{loads[1], loads[0], loads[3], loads[2]}
	}
	return nft.Of(loads...)
}

// flowSet returns a set of flowKeys that rules add to. more are further parts of the key.
func (f fam) flowSet(name string, timeout time.Duration, more ...nftables.SetDatatype) nft.Set {
	parts := append([]nftables.SetDatatype{*f.addr(), *f.addr(), nftables.TypeInetService, nftables.TypeInetService}, more...)
	return nft.Set{Name: name, Key: nftables.MustConcatSetType(parts...), Learns: true, Timeout: timeout, Size: maxRemembered}
}

// remember adds the loaded key to a flowSet, or renews it.
func remember(set string) nft.Rule {
	return nft.Of(&expr.Dynset{SrcRegKey: reg(0), SetName: set, Operation: unix.NFT_DYNSET_OP_UPDATE})
}

// dupTo sends a copy of the packet to the gateway that a map has for its destination.
func (f fam) dupTo(gateways string) nft.Rule {
	return nft.Of(nft.LoadDst(bool(f), 1), lookUp(gateways), &expr.Dup{RegAddr: 1})
}

// snatBy translates the source to the address that a map has for the loaded key.
func (f fam) snatBy(set string, ports ingress.PortRange) nft.Rule {
	nat := &expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.nft()), RegAddrMin: 1}
	out := nft.Of(lookUp(set))
	if ports != (ingress.PortRange{}) {
		nat.RegProtoMin, nat.RegProtoMax, nat.Specified = 2, 3, true
		out = r(out, nft.Of(&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, ports.First)},
			&expr.Immediate{Register: 3, Data: binary.BigEndian.AppendUint16(nil, ports.Last)}))
	}
	return r(out, nft.Of(nat))
}

var egressLinks = map[fam]netip.Prefix{false: reserved.EgressLinks, true: reserved.EgressLinks6}

// egressPorts returns the source ports of outgoing connections at floating addresses. No published port is
// among them, so that a client's packets are never taken for replies.
func egressPorts(o ingress.HostTable, protocol string) ingress.PortRange {
	_, spare := ingress.SourcePorts{Taken: o.Taken}.Free(protocol)
	return spare
}

// aliasRules give the floating address to what comes from an Exit.
func aliasRules(o ingress.HostTable) (out []nft.Rule) {
	f := fam(o.V6)
	from, source := r(nft.IIF(ingress.DevPrefix+"*"), saddr(egressLinks[f])), nft.Of(nft.LoadSrc(o.V6, 1))
	for _, protocol := range []string{spec.TCP, spec.UDP, spec.SCTP} {
		then := nft.Drop
		if ports := egressPorts(o, protocol); ports != (ingress.PortRange{}) {
			then = r(source, f.snatBy(mapAliases, ports))
		}
		out = append(out, r(from, nft.L4Proto(protoNum(protocol)), then))
	}
	return append(out, r(from, source, f.snatBy(mapAliases, ingress.PortRange{})))
}

// addFloating adds the sets and chains for floating addresses to the host's table. They are the same for all
// addresses and holders, which only elements tell apart.
func addFloating(rs *nft.Ruleset, o ingress.HostTable) {
	f, way := fam(o.V6), ingress.DevPrefix+"*"
	rs.Sets = append(rs.Sets,
		nft.Set{Name: setFloating, Key: *f.addr()}, nft.Set{Name: setServed, Key: *f.addr()},
		nft.Set{Name: mapNext, Key: *f.addr(), Data: f.addr()}, nft.Set{Name: mapWitness, Key: *f.addr(), Data: f.addr()},
		nft.Set{Name: mapFirst, Key: *f.addr(), Data: f.addr()}, nft.Set{Name: mapAliases, Key: *f.addr(), Data: f.addr()},
		f.flowSet(setCopied, copyEvery), f.flowSet(setWitnessed, witnessedFor, nftables.TypeEtherAddr))
	// Answers of other protocols than TCP look like new connections. They are what no published port takes.
	var answers []nft.Rule
	for _, protocol := range []string{spec.UDP, spec.SCTP} {
		ports := egressPorts(o, protocol)
		answers = append(answers, r(ctNew, f.daddrIn(setFloating), nft.IIFNot(way), nft.IIFNot("lo"),
			nft.L4Proto(protoNum(protocol)), within(2, ports), nft.Jump(chainUnknown)))
	}
	rs.Chains = append(rs.Chains,
		nft.At(reserved.Floating, f.arrivalRules()...),
		nft.At(reserved.Answers, answers...),
		nft.Chain{Name: chainUnknown, Rules: f.unknownRules()},
		nft.Chain{Name: chainAbsent, Rules: f.absentRules()},
		nft.Chain{Name: chainCopy, Rules: f.copyRules()},
		nft.At(reserved.Witness, f.witnessRules()...),
		nft.At(reserved.Prompts, r(isTCP, nft.Of(nft.LoadTransport(1, tcpSeq, 4), compare(expr.CmpOpEq, 0, 0, 0, 0)),
			nft.Of(nft.LoadSrc(o.V6, 1)), nft.In(setFloating), nft.Notrack)),
		nft.At(reserved.AliasIn, aliasRules(o)...),
		nft.At(reserved.AliasLeak, r(saddr(egressLinks[f]), nft.IIF(way), nft.Drop)),
	)
}

// arrivalRules see packets for floating addresses after conntrack, and before published ports are translated.
func (f fam) arrivalRules() []nft.Rule {
	way, dst, absent := ingress.DevPrefix+"*", nft.Of(nft.LoadDst(bool(f), 1)), fibType(expr.CmpOpNeq)
	untranslated := nft.CTBits(expr.CtKeySTATUS, ipsSrcNAT|nft.IPSDstNAT, expr.CmpOpEq)
	return []nft.Rule{
		r(dst, nft.NotIn(setFloating), nft.Return),
		r(nft.IIF("lo"), nft.Return),
		// A task has connected to a program of this node while the node had the address.
		r(untranslated, nft.IIF(way), absent, ctEstablished, markLocal),
		r(nft.IIF(way), nft.Return),
		r(absent, nft.Jump(chainAbsent)),
		r(ctEstablished, flags(tcpSYN, expr.CmpOpEq, 0), nft.Jump(chainCopy)),
		r(ctEstablished, nft.Return),
		// These are never answered here: a segment that is only out of its window must not end a connection.
		r(ctInvalid, nft.Jump(chainUnknown)),
		r(ctNew, notSYN, nft.Jump(chainUnknown)),
		r(ctNew, notSYN, resetTCP),
	}
}

// absentRules see those of these packets whose address this node doesn't have.
func (f fam) absentRules() []nft.Rule {
	return []nft.Rule{r(nft.IIFNot(ingress.RelayDev), nft.Of(nft.LoadDst(bool(f), 1)), nft.NotIn(setServed), nft.Accept), markLocal}
}

// unknownRules hand a packet to the next node, if there is one. Nodes that disagree could pass it in a circle, and
// dup doesn't stop at the end of the TTL.
func (f fam) unknownRules() []nft.Rule {
	ttl := &expr.Payload{DestRegister: 1, Base: expr.PayloadBaseNetworkHeader, Offset: ipTTL, Len: 1}
	if f {
		ttl.Offset = ip6Hops
	}
	return []nft.Rule{
		r(nft.Of(ttl, compare(expr.CmpOpLte, 1)), nft.Return),
		r(nft.IIFNot(ingress.RelayDev), f.dupTo(mapFirst), nft.Drop),
		r(nft.IIF(ingress.RelayDev), f.dupTo(mapNext), nft.Drop),
	}
}

// copyRules send the witness a segment of each connection now and then, and the one that closes it.
func (f fam) copyRules() []nft.Rule {
	limit := nft.Of(&expr.Limit{Type: expr.LimitTypePkts, Rate: copiesPerSecond, Unit: expr.LimitTimeSecond, Burst: copiesPerSecond})
	length := binary.BigEndian.AppendUint32(nil, maxCopyLen)
	return []nft.Rule{
		r(nft.Of(&expr.Meta{Key: expr.MetaKeyLEN, Register: 1},
			&expr.Byteorder{SourceRegister: 1, DestRegister: 1, Op: expr.ByteorderHton, Len: 4, Size: 4},
			compare(expr.CmpOpGt, length...)), nft.Return),
		r(closes, limit, f.dupTo(mapWitness)),
		// The last ACK must not count as a sign of life.
		r(closes, f.flowKey(false), remember(setCopied), nft.Return),
		r(isTCP, f.flowKey(false), nft.NotIn(setCopied), limit, f.flowKey(false), remember(setCopied), f.dupTo(mapWitness)),
	}
}

// witnessRules note the connections of the copies that other nodes send, with the sender.
func (f fam) witnessRules() []nft.Rule {
	// Without this match, nft(8) prints the sender's address in a form that it can't read.
	ethernet := nft.Of(&expr.Meta{Key: expr.MetaKeyIIFTYPE, Register: 1}, compare(expr.CmpOpEq, native.AppendUint16(nil, unix.ARPHRD_ETHER)...))
	key := r(ethernet, f.flowKey(false),
		nft.Of(&expr.Payload{DestRegister: reg(2*f.words() + 2), Base: expr.PayloadBaseLLHeader, Offset: 6, Len: 6}))
	return []nft.Rule{
		r(nft.IIFNot(ingress.RelayDev), nft.Return),
		r(nft.Of(&expr.Meta{Key: expr.MetaKeyPKTTYPE, Register: 1}, compare(expr.CmpOpEq, unix.PACKET_HOST)),
			f.daddrIn(setFloating), nft.Return),
		r(closes, key, nft.Of(&expr.Dynset{SrcRegKey: reg(0), SetName: setWitnessed, Operation: nft.DynsetDelete}), nft.Drop),
		r(f.daddrIn(setFloating), isTCP, key, remember(setWitnessed)),
		nft.Drop,
	}
}
