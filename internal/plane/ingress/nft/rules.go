package nft

import (
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

var native = binary.NativeEndian

// extra are expressions that tests put before those of rules that change often, as
// another version of them.
var extra []expr.Any

// ---- expressions ----

// r joins matches and statements to a rule.
var r = nft.Join

func saddr(p netip.Prefix) nft.Rule { return nft.SAddr(expr.CmpOpEq, p) }
func daddr(p netip.Prefix) nft.Rule { return nft.DAddr(expr.CmpOpEq, p) }

// reg is the i-th 4-octet register from register 1 on, for concatenations.
func reg(i uint32) uint32 { return unix.NFT_REG32_00 + i }

func notIn(match func(expr.CmpOp, netip.Prefix) nft.Rule, ps []netip.Prefix) nft.Rule {
	var out []nft.Rule
	for _, p := range ps {
		out = append(out, match(expr.CmpOpNeq, p))
	}
	return r(out...)
}

func (f fam) daddrIn(set string) nft.Rule { return r(nft.Of(nft.LoadDst(bool(f), 1)), nft.In(set)) }

// addr is the type of an address, words how many 4-octet registers it takes.
func (f fam) addr() *nftables.SetDatatype {
	if f {
		return &nftables.TypeIP6Addr
	}
	return &nftables.TypeIPAddr
}

func (f fam) words() uint32 { return f.addr().Bytes / 4 }

// fibLocal matches packets to addresses of this machine; fibNotLocal others.
func fibType(op expr.CmpOp) nft.Rule {
	return nft.Rule{Exprs: []expr.Any{
		&expr.Fib{Register: 1, ResultADDRTYPE: true, FlagDADDR: true},
		&expr.Cmp{Op: op, Register: 1, Data: native.AppendUint32(nil, unix.RTN_LOCAL)},
	}}
}

// portKey loads what the maps of ports have as a key: with addr, the
// destination address first. orig takes it from the tracked connection as it
// was before translation.
func (f fam) portKey(addr, orig bool) nft.Rule {
	var out nft.Rule
	i := uint32(0)
	if addr {
		switch {
		case orig && bool(f):
			out.Exprs = append(out.Exprs, nft.CTOrig{Key: unix.NFT_CT_DST_IP6, Reg: reg(0)})
		case orig:
			out.Exprs = append(out.Exprs, nft.CTOrig{Key: unix.NFT_CT_DST_IP, Reg: reg(0)})
		default:
			out.Exprs = append(out.Exprs, nft.LoadDst(bool(f), reg(0)))
		}
		i += f.words()
	}
	out.Exprs = append(out.Exprs, &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: reg(i)})
	if orig {
		out.Exprs = append(out.Exprs, nft.CTOrig{Key: unix.NFT_CT_PROTO_DST, Reg: reg(i + 1)})
	} else {
		out.Exprs = append(out.Exprs, nft.LoadTransport(reg(i+1), 2, 2))
	}
	return out
}

// dnatMap translates to what a map has: an address and a port.
func (f fam) dnatMap(set string) nft.Rule {
	return nft.Rule{Exprs: []expr.Any{
		&expr.Lookup{SourceRegister: 1, DestRegister: reg(0), IsDestRegSet: true, SetName: set},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: uint32(f.nft()), RegAddrMin: reg(0), RegProtoMin: reg(f.words())},
	}}
}

// snatNode lets the server see this node.
func (f fam) snatNode(node netip.Addr) nft.Rule {
	if !node.IsValid() {
		return nft.Rule{Exprs: []expr.Any{&expr.Masq{}}}
	}
	return nft.Rule{Exprs: []expr.Any{
		&expr.Immediate{Register: 1, Data: node.AsSlice()},
		&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.nft()), RegAddrMin: 1},
	}}
}

func u32(v uint32) []byte { return native.AppendUint32(nil, v) }

var (
	ctNotDNAT  = nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpEq)
	ctNew      = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitNEW, expr.CmpOpNeq)
	ctOriginal = nft.CTDirection(0)
	ctReply    = nft.CTDirection(1)
	ctOurs     = nft.Rule{Exprs: []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Bitwise{SourceRegister: 1, DestRegister: 1, Len: 4, Mask: u32(spec.MarkKindMask), Xor: u32(0)},
		&expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: u32(spec.NodeMarkBase)},
	}}
	markHere = nft.Rule{Exprs: []expr.Any{
		&expr.Immediate{Register: 1, Data: u32(spec.NodeMarkBase)},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1},
	}}
	markReply = nft.Rule{Exprs: []expr.Any{
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1},
		&expr.Meta{Key: expr.MetaKeyMARK, SourceRegister: true, Register: 1},
	}}
	ctMarkHere = nft.Rule{Exprs: []expr.Any{
		&expr.Immediate{Register: 1, Data: u32(spec.NodeMarkBase)},
		&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true},
	}}
	// SCTP ignores "port unreachable". A client that just sent INIT, always alone
	// in its packet, takes "protocol unreachable" for an abort (RFC 9260 sections
	// 3 and 10); what else is sent is the local stack's to abort.
	rejectINIT = nft.Rule{Exprs: []expr.Any{
		nft.LoadTransport(1, 12, 1), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{1}},
		&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: 2},
	}}
)

// reject says "port unreachable" (RFC 792, RFC 4443).
func (f fam) reject() nft.Rule {
	if f {
		return nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: 4})
	}
	return nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: 3})
}

// fromMAC looks the sender's MAC up in a map, into register 1.
func fromMAC(set string) nft.Rule {
	return nft.Rule{Exprs: []expr.Any{
		&expr.Payload{DestRegister: 1, Base: expr.PayloadBaseLLHeader, Offset: 6, Len: 6},
		&expr.Lookup{SourceRegister: 1, DestRegister: 1, IsDestRegSet: true, SetName: set},
	}}
}

// ---- the host ----

const (
	mapPorts     = "ports"
	mapAddrPorts = "addr-ports"
	setNAT       = "nat"
	setAddrNAT   = "addr-nat"
	setPrivate   = "private"
	setKept      = "kept"
)

var (
	portType = nftables.MustConcatSetType(nftables.TypeInetProto, nftables.TypeInetService)
)

func (f fam) addrPortType() nftables.SetDatatype {
	return nftables.MustConcatSetType(*f.addr(), nftables.TypeInetProto, nftables.TypeInetService)
}

var (
	loopbacks = map[fam]netip.Prefix{false: netip.MustParsePrefix("127.0.0.0/8"), true: netip.MustParsePrefix("::1/128")}
	egress    = map[fam][]netip.Prefix{false: spec.EgressPrefixes, true: {spec.EgressPrefix6}}
)

// hostRules is the table of the host's namespace.
//
// Locally made connections to 127.0.0.1 are translated as they leave, never on
// arrival: a neighbour on the wire could send to 127.0.0.1 as well, which the
// kernel refuses only after prerouting. "loopback" refuses it for the devices
// where route_localnet lifts that.
func hostRules(o ingress.HostTable) nft.Ruleset {
	way, f := ingress.DevPrefix+"*", fam(o.V6)
	loopback, addrPortType, targetType := loopbacks[f], f.addrPortType(), nftables.MustConcatSetType(*f.addr(), nftables.TypeInetService)
	elsewhere := fibType(expr.CmpOpNeq)
	if o.Floating {
		elsewhere = r(elsewhere, notMarkLocal)
	}
	translate := []nft.Rule{
		r(elsewhere, nft.Return),
		r(f.portKey(true, false), nft.In(setKept), nft.Return),
		r(f.portKey(true, false), f.dnatMap(mapAddrPorts)),
		r(f.portKey(false, false), f.dnatMap(mapPorts)),
	}
	post := []nft.Rule{
		r(nft.OIFNot(way), nft.Return),
		r(ctNotDNAT, nft.Return),
		r(saddr(loopback), f.snatNode(o.Node)),
	}
	for _, p := range egress[f] {
		post = append(post, r(saddr(p), f.snatNode(o.Node)))
	}
	for _, protocol := range []string{spec.TCP, spec.UDP, spec.SCTP} { // nft(8) reads a connection's port only after a protocol
		is := nft.L4Proto(protoNum(protocol))
		post = append(post,
			r(is, f.portKey(true, true), nft.In(setAddrNAT), f.snatNode(o.Node)),
			r(is, f.portKey(false, true), nft.In(setNAT), f.snatNode(o.Node)))
	}
	post = append(post,
		// Pins the client's address: whoever comes later finds it translated.
		nft.Rule{Exprs: []expr.Any{
			nft.LoadSrc(o.V6, 1),
			&expr.NAT{Type: expr.NATTypeSourceNAT, Family: uint32(f.nft()), RegAddrMin: 1},
		}},
	)
	us := slices.Concat(translate[:2], []nft.Rule{steer}, translate[2:], []nft.Rule{unsteer}) // see steerOwn
	if f {
		// The kernel has no route_localnet for IPv6: what is sent to ::1 would get no answer.
		us = append([]nft.Rule{r(daddr(loopback), nft.Return)}, us...)
	}
	rs := nft.Ruleset{
		Family: f.nft(),
		Name:   o.Name, Keep: isSourceChain,
		Sets: []nft.Set{
			{Name: mapPorts, Key: portType, Data: &targetType},
			{Name: mapAddrPorts, Key: addrPortType, Data: &targetType},
			{Name: setNAT, Key: portType},
			{Name: setAddrNAT, Key: addrPortType},
			{Name: setPrivate, Key: *f.addr()},
			{Name: setKept, Key: addrPortType},
		},
		Chains: []nft.Chain{
			nft.At(reserved.Loopback, r(daddr(loopback), nft.IIF(way), nft.Drop), f.steerAnswers()),
			nft.At(reserved.Publish, append([]nft.Rule{r(daddr(loopback), nft.Return)}, translate...)...),
			nft.At(reserved.PublishUs, us...),
			nft.At(reserved.Private, r(ctNotDNAT, nft.OIF(way), f.daddrIn(setPrivate), f.reject()), f.steerOwn()), // untracked VXLAN ends at the first matches
			nft.At(reserved.SNAT, post...),
		},
	}
	rs.Chains = append(rs.Chains, f.steeringChains()...)
	if o.Floating {
		addFloating(&rs, o)
		prepend(&rs, reserved.SNAT, aliasRules(o)...)
	}
	return rs
}

func be16(p uint16) []byte { return []byte{byte(p >> 8), byte(p), 0, 0} }

func protoNum(p string) byte {
	switch p {
	case spec.TCP:
		return unix.IPPROTO_TCP
	case spec.UDP:
		return unix.IPPROTO_UDP
	case spec.SCTP:
		return unix.IPPROTO_SCTP
	}
	return 0
}

func protoName(p byte) string {
	for _, n := range []string{spec.TCP, spec.UDP, spec.SCTP} {
		if protoNum(n) == p {
			return n
		}
	}
	return ""
}

// key is an element's key: protocol and port, before them the address if any.
func key(a netip.Addr, proto string, port uint16) []byte {
	var out []byte
	if a.IsValid() {
		out = a.AsSlice()
	}
	return append(append(out, protoNum(proto), 0, 0, 0), be16(port)...)
}

func parseKey(b []byte) (a netip.Addr, proto string, port uint16, ok bool) {
	if n := len(b) - 8; n == 4 || n == 16 {
		a, _ = netip.AddrFromSlice(b[:n])
		b = b[n:]
	}
	if len(b) != 8 {
		return a, "", 0, false
	}
	return a, protoName(b[0]), binary.BigEndian.Uint16(b[4:]), true
}

func target(to netip.AddrPort) []byte { return append(to.Addr().AsSlice(), be16(to.Port())...) }

func parseTarget(b []byte) netip.AddrPort {
	if len(b) != 8 && len(b) != 20 {
		return netip.AddrPort{}
	}
	n := len(b) - 4
	a, _ := netip.AddrFromSlice(b[:n])
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(b[n:]))
}

// portElems are a port's elements.
func portElems(o ingress.Port) (el elem, nat elem) {
	k := key(o.Addr, o.Protocol, o.Published)
	el, nat = elem{set: mapPorts, key: k, val: target(o.To)}, elem{set: setNAT, key: k}
	if o.Addr.IsValid() {
		el.set, nat.set = mapAddrPorts, setAddrNAT
	}
	return el, nat
}

// ---- the ovns ----

const (
	mapNodes     = "nodes"
	mapZones     = "zones"
	setPublished = "published"
	mapLocal     = "local"
)

// netnsRules is the table of an ovns.
//
// "marks" tells apart, by connection mark: connections that the host sent here
// (mark of node 0), and those that another node sent here (its mark). The packet
// mark, which the overlay's filter accepts, is node 0's in the original
// direction; replies have the connection's, and are routed by it.
func netnsRules(o ingress.Table) nft.Ruleset {
	vx, out, f := ingress.VXLANDev, ingress.OutDev, fam(o.V6)
	nets := o.Prefixes()
	foreignSrc := notIn(nft.SAddr, nets)
	var mark []nft.Rule // all packets meet these, so the cheapest match comes first
	for _, p := range nets {
		mark = append(mark, r(foreignSrc, daddr(p), ctNew, nft.IIF(vx), fromMAC(mapNodes),
			nft.Rule{Exprs: []expr.Any{&expr.Ct{Key: expr.CtKeyMARK, Register: 1, SourceRegister: true}}}))
	}
	mark = append(mark,
		r(ctNew, nft.IIF(out), f.portKey(true, false), nft.In(setPublished), ctMarkHere),
		r(ctOurs, ctOriginal, markHere),
		r(ctOurs, ctReply, markReply),
	)
	zone := r(foreignSrc, nft.IIF(vx), fromMAC(mapZones), nft.Rule{Exprs: []expr.Any{
		nft.CTOrig{Key: unix.NFT_CT_ZONE, Reg: 1, Set: true}}})
	verdict := nftables.TypeVerdict
	own := daddr(netip.PrefixFrom(o.Out, o.Out.BitLen()))
	refuse := []nft.Rule{r(nft.IIF(out), own, nft.L4Proto(unix.IPPROTO_UDP), f.reject())}
	if !f { // SCTP over IPv6 can't be rejected in a way that its clients understand: the local stack aborts it
		refuse = append(refuse, r(nft.IIF(out), own, nft.L4Proto(unix.IPPROTO_SCTP), rejectINIT))
	}
	rs := nft.Ruleset{
		Family: f.nft(),
		Name:   ingress.NetnsTable, Keep: func(chain string) bool { return isLocalChain(chain) || isSourceChain(chain) },
		Sets: []nft.Set{
			{Name: mapNodes, Key: nftables.TypeEtherAddr, Data: &nftables.TypeMark},
			{Name: mapZones, Key: nftables.TypeEtherAddr, Data: &nftables.TypeMark},
			{Name: setPublished, Key: f.addrPortType(), Concat: true},
			{Name: mapLocal, Key: portType, Data: &verdict, Concat: true},
		},
		Chains: []nft.Chain{
			nft.At(reserved.Zones, zone),
			nft.At(reserved.Entered, mark...),
			// Errors that this node reports of a connection, to where it entered.
			nft.At(reserved.Errors, r(ctReply, ctOurs, markReply)),
			nft.At(reserved.ToLocal, r(nft.IIF(out), own, f.portKey(false, false),
				nft.Of(&expr.Lookup{SourceRegister: 1, IsDestRegSet: true, SetName: mapLocal}))), // register 0: the verdict
			// A packet rejected here is never confirmed as a connection, so that
			// a UDP client that keeps sending is balanced once there is a backend.
			nft.At(reserved.NoReplica, refuse...),
		},
	}
	if o.Egress {
		addEgress(&rs, o)
	}
	return rs
}

// nodeElems are a node's elements.
func nodeElems(o ingress.Node) []elem {
	mac := slices.Concat([]byte(spec.VTEPMAC(o.Number)))
	// conntrack zones are 16 bits wide, and loaded from the beginning of the
	// register.
	zone := append(native.AppendUint16(nil, uint16(o.Number)), 0, 0)
	return []elem{
		{set: mapNodes, key: mac, val: u32(nodeMark(o.Number))},
		{set: mapZones, key: mac, val: zone},
	}
}

func nodeMark(number int) uint32 { return spec.NodeMarkBase | uint32(number) }

func localChain(o ingress.Local) string { return fmt.Sprintf("local-%s-%d", o.Protocol, o.Slot) }

// parseLocalChain is the inverse of localChain.
func parseLocalChain(name string) (proto string, slot uint16, ok bool) {
	f := strings.Split(name, "-")
	if len(f) != 3 || f[0] != "local" || protoNum(f[1]) == 0 {
		return "", 0, false
	}
	n, err := strconv.ParseUint(f[2], 10, 16)
	return f[1], uint16(n), err == nil && name == localChain(ingress.Local{Protocol: f[1], Slot: uint16(n)})
}

func isLocalChain(name string) bool {
	_, _, ok := parseLocalChain(name)
	return ok
}
