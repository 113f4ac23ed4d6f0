package vxlan

import (
	"encoding/binary"

	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
)

// Offsets in the headers of TCP and UDP.
const (
	atSourcePort  = 0
	atDestPort    = 2
	atUDPChecksum = 6
	atTCPChecksum = 16
)

// statelessRedirect does the work of redirectRules with one hook, which both queries and answers
// pass. They stay out of conntrack, in case the task turns it on: it would not see them as a pair.
func statelessRedirect(port uint16) nft.Ruleset {
	server := &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: overlay.DNSAddr.AsSlice()}
	// Every packet of the task passes here. Each rule begins with an address, which the kernel
	// compares without a function call.
	rules := changePort(nft.Of(nft.LoadDst(false, 1), server), atDestPort, 53, port)
	rules = append(rules, changePort(nft.Of(nft.LoadSrc(false, 1), server), atSourcePort, port, 53)...)
	return nft.Ruleset{Family: redirectTable.Family, Name: redirectTable.Name, Chains: []nft.Chain{nft.At(reserved.DNSPorts, rules...)}}
}

// changePort returns rules that replace a port of the TCP and UDP packets that match.
func changePort(match nft.Rule, at uint32, from, to uint16) []nft.Rule {
	is := func(at uint32, value uint16) nft.Rule {
		return nft.Of(nft.LoadTransport(1, at, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: binary.BigEndian.AppendUint16(nil, value)})
	}
	change := func(sum expr.PayloadCsumType, sumAt uint32) nft.Rule {
		return r(is(at, from), nft.Of(&expr.Immediate{Register: 1, Data: binary.BigEndian.AppendUint16(nil, to)},
			&expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1, Base: expr.PayloadBaseTransportHeader, Offset: at, Len: 2, CsumType: sum, CsumOffset: sumAt}),
			nft.Notrack, nft.Accept)
	}
	return []nft.Rule{
		r(match, nft.L4Proto(unix.IPPROTO_UDP), is(atUDPChecksum, 0), change(expr.CsumTypeNone, 0)), // 0 means none, and must stay
		r(match, nft.L4Proto(unix.IPPROTO_UDP), change(expr.CsumTypeInet, atUDPChecksum)),
		r(match, nft.L4Proto(unix.IPPROTO_TCP), change(expr.CsumTypeInet, atTCPChecksum)),
	}
}
