package nft

import (
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/policy"
	"github.com/shoalnet/shoal/spec"
)

const family = nftables.TableFamilyINet

// Sets and maps. There is one of each per address family.
const (
	setTasks   = "tasks"   // addresses of the network that have an owner
	setService = "svc-"    // and an ID: addresses of a service
	mapTo      = "to"      // by destination: the chain that has its list
	mapFrom    = "from"    // by source
	setRefused = "refused" // what was refused, with a counter
)

const (
	refusedTime = time.Hour
	maxLearned  = 65536
)

// Chains that others continue in.
const (
	chainUnlisted = "unlisted" // no list allows the packet: it may be an answer
	chainRefuse   = "refuse"
)

// Reason is that of the counters of refused packets; see nft.Because.
const Reason = "policy"

var families = []bool{false, true} // IPv6?

// familiesOf are those that a network has. Services have sets of these only: with thousands of
// services, reading the sets is what takes time.
func familiesOf(n policy.Network) []bool {
	return slices.DeleteFunc(slices.Clone(families), func(v6 bool) bool {
		return !slices.ContainsFunc(n.Subnets, func(p netip.Prefix) bool { return p.Addr().Is6() == v6 })
	})
}

// name is the name of a set for one address family.
func name(set string, v6 bool) string {
	if v6 {
		return set + "-6"
	}
	return set
}

// sets are those that every table has.
func sets() []nft.Set {
	verdict, port, proto := nftables.TypeVerdict, nftables.TypeInetService, nftables.TypeInetProto
	var out []nft.Set
	for _, v6 := range families {
		a := nft.AddrType(v6)
		out = append(out, nft.Set{Name: name(setTasks, v6), Key: a})
		for _, m := range []string{mapTo, mapFrom} {
			out = append(out, nft.Set{Name: name(m, v6), Key: a, Data: &verdict})
		}
		out = append(out,
			nft.Set{Name: name(setRefused, v6), Key: nftables.MustConcatSetType(a, a, proto, port), Learns: true, Timeout: refusedTime, Size: maxLearned})
	}
	return out
}

func serviceSet(id string, v6 bool) nft.Set {
	return nft.Set{Name: name(setService+id, v6), Key: nft.AddrType(v6)}
}

// r joins matches and statements to a rule.
var r = nft.Join

// reg is the i-th 4-octet register, for concatenations.
func reg(i uint32) uint32 { return unix.NFT_REG32_00 + i }

// addr loads the source or destination address.
func addr(source, v6 bool, to uint32) expr.Any {
	if source {
		return nft.LoadSrc(v6, to)
	}
	return nft.LoadDst(v6, to)
}

// follow continues with the list that an address has in a map, if any.
func follow(source bool, m string, v6 bool) nft.Rule {
	return r(nft.NFProto(v6), nft.Of(addr(source, v6, 1), &expr.Lookup{SourceRegister: 1, IsDestRegSet: true, SetName: name(m, v6)}))
}

// octet compares an octet of the transport header.
func octet(off uint32, op expr.CmpOp, v byte) nft.Rule {
	return nft.Of(nft.LoadTransport(1, off, 1), &expr.Cmp{Op: op, Register: 1, Data: []byte{v}})
}

// Types of ICMP: RFC 792 and RFC 4443.
const (
	echoReply     = 0
	echoRequest   = 8
	lastICMPError = 12
	echoRequest6  = 128
	echoReply6    = 129
)

var ctEstablished = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, expr.CmpOpNeq)

// addrRegs is how many registers an address takes.
func addrRegs(v6 bool) uint32 {
	if v6 {
		return 4
	}
	return 1
}

// ruleset is the part of a network's table that doesn't depend on services. The chain "policy"
// sees each packet after its destination was translated, so that it has the address and port of
// the program. With IPVS, a connection's first packet still has the virtual IP.
func ruleset(n policy.Network) nft.Ruleset {
	check := []nft.Rule{
		r(nft.IIF("lo"), nft.Accept),
		// Errors are about connections that were allowed, and neighbour discovery is between
		// a task and this namespace.
		r(nft.L4Proto(unix.IPPROTO_ICMP), octet(0, expr.CmpOpNeq, echoReply), octet(0, expr.CmpOpNeq, echoRequest), octet(0, expr.CmpOpLte, lastICMPError), nft.Accept),
		r(nft.L4Proto(unix.IPPROTO_ICMPV6), octet(0, expr.CmpOpNeq, echoRequest6), octet(0, expr.CmpOpNeq, echoReply6), nft.Accept),
	}
	// This namespace itself, and what is not forwarded.
	free := []netip.Prefix{netip.MustParsePrefix("224.0.0.0/4"), netip.MustParsePrefix("ff00::/8"), netip.MustParsePrefix("fe80::/10")}
	for _, a := range append([]netip.Addr{spec.LinkGateway}, n.Gateways...) {
		free = append(free, netip.PrefixFrom(a, a.BitLen()))
	}
	for _, p := range free {
		check = append(check, r(nft.NFProto(p.Addr().Is6()), nft.DAddr(expr.CmpOpEq, p), nft.Accept))
	}
	for _, v6 := range families {
		check = append(check, follow(true, mapFrom, v6), follow(false, mapTo, v6))
	}
	if n.Deny {
		for _, p := range n.Subnets {
			v6 := p.Addr().Is6()
			check = append(check, r(nft.NFProto(v6), nft.DAddr(expr.CmpOpEq, p), nft.Of(nft.LoadDst(v6, 1)), nft.NotIn(name(setTasks, v6)), nft.Goto(chainUnlisted)))
		}
	}
	unlisted := []nft.Rule{
		r(nft.Of(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}), nft.Masked(^uint32(0), reserved.MarkAnswer), nft.Accept),
		r(ctEstablished, nft.CTDirection(0), nft.Goto(chainRefuse)),
		r(ctEstablished, nft.Accept),
		nft.Goto(chainRefuse),
	}
	var refuse []nft.Rule
	for _, v6 := range families {
		n := addrRegs(v6)
		for _, p := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP, unix.IPPROTO_ICMP, unix.IPPROTO_ICMPV6} {
			var port expr.Any = nft.LoadTransport(reg(2*n+1), 2, 2)
			if p == unix.IPPROTO_ICMP || p == unix.IPPROTO_ICMPV6 {
				if v6 != (p == unix.IPPROTO_ICMPV6) {
					continue
				}
				port = &expr.Immediate{Register: reg(2*n + 1), Data: []byte{0, 0}}
			}
			refuse = append(refuse, r(nft.NFProto(v6), nft.L4Proto(p), nft.Of(nft.LoadSrc(v6, reg(0)), nft.LoadDst(v6, reg(n)), &expr.Meta{Key: expr.MetaKeyL4PROTO, Register: reg(2 * n)}, port,
				&expr.Dynset{SrcRegKey: reg(0), SetName: name(setRefused, v6), Operation: unix.NFT_DYNSET_OP_UPDATE, Timeout: refusedTime, Exprs: []expr.Any{&expr.Counter{}}})))
		}
	}
	refuse = append(refuse,
		r(nft.L4Proto(unix.IPPROTO_TCP), nft.Because(Reason, nft.Of(&expr.Reject{Type: unix.NFT_REJECT_TCP_RST}))),
		// A client of SCTP takes "protocol unreachable" for an abort, and nothing else.
		r(nft.NFProto(false), nft.L4Proto(unix.IPPROTO_SCTP), nft.Because(Reason, nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: 2}))),
		nft.Because(Reason, nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED})),
	)
	return nft.Ruleset{Family: family, Name: policy.Table, Sets: sets(), Keep: isList, Chains: []nft.Chain{
		{Name: chainRefuse, Rules: refuse}, {Name: chainUnlisted, Rules: unlisted}, nft.At(reserved.Policy, check...)}}
}

// chainOf names the chain of a list.
func chainOf(l policy.List) string { return string(l.Way) + "-" + l.ID }

// isList tells which chains have lists.
func isList(chain string) bool {
	way, id, ok := strings.Cut(chain, "-")
	return ok && id != "" && (way == mapTo || way == mapFrom)
}

// list are the rules of a list's chain. They return for a peer that is listed, and end in
// "unlisted".
func list(n policy.Network, l policy.List) []nft.Rule {
	var out []nft.Rule
	if l.ID == policy.Gone {
		out = append(out, r(ctEstablished, nft.Return))
	}
	peerSends := l.Way == policy.To
	for _, a := range spec.ParseAllows(strings.Fields(n.Lists[l])) {
		var port nft.Rule
		if a.Port != 0 {
			if port = nft.L4Proto(protocols[a.Protocol]); a.Protocol == "" { // of ICMP, other things are there
				port = r(not(unix.IPPROTO_ICMP), not(unix.IPPROTO_ICMPV6))
			}
			port = r(port, nft.Of(nft.LoadTransport(1, 2, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{byte(a.Port >> 8), byte(a.Port)}}))
		}
		for _, v6 := range familiesOf(n) {
			peer := nft.Of(addr(peerSends, v6, 1))
			switch {
			case a.Service != "":
				peer = r(peer, nft.In(name(setService+a.Service, v6)))
			case a.Network != "":
				peer = r(peer, nft.In(name(setTasks, v6)))
			case a.Prefix.Addr().Is6() != v6:
				continue
			default:
				// A range never stands for tasks.
				match := nft.DAddr
				if peerSends {
					match = nft.SAddr
				}
				peer = match(expr.CmpOpEq, a.Prefix)
				for _, s := range n.Subnets {
					if s.Addr().Is6() == v6 {
						peer = r(peer, match(expr.CmpOpNeq, s))
					}
				}
			}
			out = append(out, r(nft.NFProto(v6), peer, port, nft.Return))
		}
	}
	out = append(out, nft.Goto(chainUnlisted))
	for i := range out {
		out[i].Comment = "shoal " + nft.Digest(family, out[i].Exprs...)
	}
	return out
}

func not(proto byte) nft.Rule {
	return nft.Of(&expr.Meta{Key: expr.MetaKeyL4PROTO, Register: 1}, &expr.Cmp{Op: expr.CmpOpNeq, Register: 1, Data: []byte{proto}})
}

// protocols are those that have ports.
var protocols = map[string]byte{spec.TCP: unix.IPPROTO_TCP, spec.UDP: unix.IPPROTO_UDP, spec.SCTP: unix.IPPROTO_SCTP}
