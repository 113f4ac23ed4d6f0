package nft

import (
	"encoding/binary"
	"net"
	"net/netip"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"
)

// Join makes one rule of matches and statements.
func Join(parts ...Rule) Rule {
	var out Rule
	for _, p := range parts {
		out.Exprs = append(out.Exprs, p.Exprs...)
		out.Why += p.Why
	}
	return out
}

// Of makes a part of a rule.
func Of(exprs ...expr.Any) Rule { return Rule{Exprs: exprs} }

// Because makes a verdict counted, under a reason.
func Because(why string, verdict Rule) Rule {
	return Rule{Why: why, Exprs: append([]expr.Any{&expr.Counter{}}, verdict.Exprs...)}
}

// Verdicts as the kernel writes them: those of netfilter, and of nftables (linux/netfilter.h,
// linux/netfilter/nf_tables.h).
const (
	VerdictDrop   = 0
	VerdictAccept = 1
)

// DynsetDelete is NFT_DYNSET_OP_DELETE of linux/netfilter/nf_tables.h.
const DynsetDelete = 2

// Verdicts.
var (
	Accept  = Of(&expr.Verdict{Kind: expr.VerdictAccept})
	Drop    = Of(&expr.Verdict{Kind: expr.VerdictDrop})
	Return  = Of(&expr.Verdict{Kind: expr.VerdictReturn})
	Notrack = Of(&expr.Notrack{})
	Masq    = Of(&expr.Masq{})
)

// Jump continues in another chain.
func Jump(chain string) Rule { return Of(&expr.Verdict{Kind: expr.VerdictJump, Chain: chain}) }

// Goto continues in another chain, and doesn't come back.
func Goto(chain string) Rule { return Of(&expr.Verdict{Kind: expr.VerdictGoto, Chain: chain}) }

// AddrType is the type of an IP version's addresses in sets.
func AddrType(v6 bool) nftables.SetDatatype {
	if v6 {
		return nftables.TypeIP6Addr
	}
	return nftables.TypeIPAddr
}

// MasqHigh masquerades to the ports from 32768 on, where Linux's own begin
// (net.ipv4.ip_local_port_range): to any of these if random, otherwise to the sender's own
// where it is among them and free. It takes a register and the one after it.
func MasqHigh(register uint32, random bool) Rule {
	return Of(
		&expr.Immediate{Register: register, Data: []byte{0x80, 0}},
		&expr.Immediate{Register: register + 1, Data: []byte{0xff, 0xff}},
		masqPorts{min: register, max: register + 1, random: random},
	)
}

// MasqTo masquerades to a range of ports: to the sender's own where it is among them and free.
func MasqTo(first, last uint16) Rule {
	return Of(
		&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, first)},
		&expr.Immediate{Register: 2, Data: binary.BigEndian.AppendUint16(nil, last)},
		masqPorts{min: 1, max: 2},
	)
}

// IfName is a device's name as the key of a set.
func IfName(name string) []byte {
	b := make([]byte, unix.IFNAMSIZ)
	copy(b, name)
	return b
}

// ifname matches a device's name; one ending in * by its beginning.
func ifname(key expr.MetaKey, op expr.CmpOp, name string) Rule {
	data := IfName(name)
	if p, ok := strings.CutSuffix(name, "*"); ok {
		data = []byte(p) // nft(8): a wildcard compares only so much
	}
	return Of(&expr.Meta{Key: key, Register: 1}, &expr.Cmp{Op: op, Register: 1, Data: data})
}

// IIF matches what came by a device, OIF what leaves by one. A name that ends in *
// stands for all that begin so.
func IIF(name string) Rule { return ifname(expr.MetaKeyIIFNAME, expr.CmpOpEq, name) }

// IIFNot matches what IIF does not.
func IIFNot(name string) Rule { return ifname(expr.MetaKeyIIFNAME, expr.CmpOpNeq, name) }

// OIF matches what leaves by a device.
func OIF(name string) Rule { return ifname(expr.MetaKeyOIFNAME, expr.CmpOpEq, name) }

// OIFNot matches what OIF does not.
func OIFNot(name string) Rule { return ifname(expr.MetaKeyOIFNAME, expr.CmpOpNeq, name) }

// NFProto matches packets of one family, in a table of both.
func NFProto(v6 bool) Rule {
	p := byte(unix.NFPROTO_IPV4)
	if v6 {
		p = unix.NFPROTO_IPV6
	}
	return Of(&expr.Meta{Key: expr.MetaKeyNFPROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{p}})
}

// L4Proto matches a transport protocol (IPPROTO_…).
func L4Proto(p byte) Rule {
	return Of(&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{p}})
}

// LimitMSS lowers the option of a TCP packet that announces the longest segment.
func LimitMSS(bytes uint16) Rule {
	const option, offset = 2, 2 // RFC 9293 section 3.2
	return Of(&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, bytes)},
		&expr.Exthdr{SourceRegister: 1, Op: expr.ExthdrOpTcpopt, Type: option, Offset: offset, Len: 2})
}

// LoadSrc loads the source address of the IP header (RFC 791, RFC 8200) into a register.
func LoadSrc(v6 bool, reg uint32) expr.Any {
	if v6 {
		return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseNetworkHeader, Offset: 8, Len: 16}
	}
	return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseNetworkHeader, Offset: 12, Len: 4}
}

// LoadDst loads the destination address into a register.
func LoadDst(v6 bool, reg uint32) expr.Any {
	if v6 {
		return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseNetworkHeader, Offset: 24, Len: 16}
	}
	return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseNetworkHeader, Offset: 16, Len: 4}
}

// LoadTransport loads n octets of the transport protocol's header into a register.
func LoadTransport(reg, off, n uint32) expr.Any {
	return &expr.Payload{DestRegister: reg, Base: expr.PayloadBaseTransportHeader, Offset: off, Len: n}
}

// SAddr compares the source address with a prefix, in a table of the prefix's family.
func SAddr(op expr.CmpOp, p netip.Prefix) Rule { return addrIn(LoadSrc(p.Addr().Is6(), 1), op, p) }

// DAddr compares the destination address with a prefix, in a table of the prefix's family.
func DAddr(op expr.CmpOp, p netip.Prefix) Rule { return addrIn(LoadDst(p.Addr().Is6(), 1), op, p) }

func addrIn(load expr.Any, op expr.CmpOp, p netip.Prefix) Rule {
	bits := p.Addr().BitLen()
	return Of(load,
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: uint32(bits / 8), Mask: net.CIDRMask(p.Bits(), bits), Xor: make([]byte, bits/8)},
		&expr.Cmp{Op: op, Register: 1, Data: p.Masked().Addr().AsSlice()})
}

// In looks register 1 up in a set.
func In(set string) Rule { return Of(&expr.Lookup{SourceRegister: 1, SetName: set}) }

// NotIn matches when the set doesn't have what is in register 1.
func NotIn(set string) Rule { return Of(&expr.Lookup{SourceRegister: 1, SetName: set, Invert: true}) }

// IPSConfirmed is the status of a connection whose first packet has passed all rules.
const IPSConfirmed = 1 << 3

// IPSDstNAT is IPS_DST_NAT of linux/netfilter/nf_conntrack_common.h: the connection's
// destination was translated.
const IPSDstNAT = 1 << 5

// CTBits compares some bits of a connection's state or status with zero: CmpOpNeq matches
// if any is set.
func CTBits(key expr.CtKey, bits uint32, op expr.CmpOp) Rule {
	return Of(&expr.Ct{Key: key, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: u32(bits), Xor: u32(0)},
		&expr.Cmp{Op: op, Register: 1, Data: u32(0)})
}

// Masked compares the bits of a mask of register 1 with a value.
func Masked(mask, value uint32) Rule {
	return Of(&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: u32(mask), Xor: u32(0)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: u32(value)})
}

// CTDirection matches the packets of a connection's original direction, 0, or of its replies, 1.
func CTDirection(d byte) Rule {
	return Of(&expr.Ct{Key: expr.CtKeyDIRECTION, Register: 1}, &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{d}})
}
