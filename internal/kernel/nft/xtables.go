package nft

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"golang.org/x/sys/unix"
)

// The matches and targets of iptables. Their options are the structs of linux/netfilter/xt_*.h, in
// rules of iptables-nft and of iptables-legacy alike.

var native = binary.NativeEndian

// matches tell whether a packet matches. Each gets at least size bytes of options.
var matches = map[string]struct {
	size int
	test func(p *Packet, info []byte) (bool, error)
}{
	"comment":   {0, always},
	"limit":     {0, always}, // as for the first packet
	"udp":       {9, matchUDP},
	"tcp":       {12, matchTCP},
	"multiport": {48, matchPorts},
	"conntrack": {152, matchConntrack},
	"addrtype":  {8, matchAddrType},
	"iprange":   {65, matchRange},
	"state": {4, func(p *Packet, info []byte) (bool, error) {
		return native.Uint32(info)&p.state() != 0, nil
	}},
	"mark":     {9, func(p *Packet, info []byte) (bool, error) { return matchMark(p.Mark, info), nil }},
	"connmark": {9, func(p *Packet, info []byte) (bool, error) { return !p.Untracked && matchMark(p.CTMark, info), nil }},
}

func (e *evaluation) match(name string, info []byte) error {
	m, known := matches[name]
	if !known || len(info) < m.size {
		return errUnknown
	}
	ok, err := m.test(e.p, info)
	if err == nil && !ok {
		return errNoMatch
	}
	return err
}

func always(*Packet, []byte) (bool, error) { return true, nil }

func matchMark(mark uint32, info []byte) bool {
	return (mark&native.Uint32(info[4:]) == native.Uint32(info)) != (info[8] != 0)
}

// inRanges compares both ports with the ranges at the start of xt_udp and xt_tcp.
func inRanges(p *Packet, info []byte, invert byte) bool {
	in := func(at int, port uint16) bool {
		return port >= native.Uint16(info[at:]) && port <= native.Uint16(info[at+2:])
	}
	return p.hasPorts() && in(0, p.Src().Port()) != (invert&1 != 0) && in(4, p.Dst().Port()) != (invert&2 != 0)
}

func matchUDP(p *Packet, info []byte) (bool, error) {
	return p.Proto() == unix.IPPROTO_UDP && inRanges(p, info, info[8]), nil
}

func matchTCP(p *Packet, info []byte) (bool, error) {
	flags := p.header() + tcpFlagsAt
	if p.Proto() != unix.IPPROTO_TCP || len(p.IP) <= flags {
		return false, nil
	}
	return inRanges(p, info, info[11]) && (p.IP[flags]&info[9] == info[10]) != (info[11]&4 != 0), nil
}

// matchPorts reads xt_multiport_v1.
func matchPorts(p *Packet, info []byte) (bool, error) {
	const most, source, destination = 15, 0, 1
	var ports []uint16
	if info[0] != destination {
		ports = append(ports, p.Src().Port())
	}
	if info[0] != source {
		ports = append(ports, p.Dst().Port())
	}
	found := false
	for i := 0; i < min(int(info[1]), most); i++ {
		from := native.Uint16(info[2+2*i:])
		to := from
		if info[2+2*most+i] != 0 && i+1 < most {
			i++
			to = native.Uint16(info[2+2*i:])
		}
		found = found || slices.ContainsFunc(ports, func(x uint16) bool { return x >= from && x <= to })
	}
	return p.hasPorts() && found != (info[47] != 0), nil
}

// conntrackStates reads xt_conntrack_mtinfo2 and 3. ok is false unless they ask only for the state.
func conntrackStates(info []byte) (mask uint16, inverted, ok bool) {
	const byState, alias = 1, 1 << 13
	return native.Uint16(info[150:]), native.Uint16(info[148:])&byState != 0, native.Uint16(info[146:])&^alias == byState
}

func matchConntrack(p *Packet, info []byte) (bool, error) {
	const snat, dnat, untracked = 1 << 6, 1 << 7, 1 << 8
	mask, inverted, ok := conntrackStates(info)
	if !ok {
		return false, errUnknown
	}
	state := uint16(p.state())
	if p.DNAT {
		state |= dnat
	}
	if p.SNAT {
		state |= snat
	}
	if p.Untracked {
		state = untracked
	}
	return (mask&state != 0) != inverted, nil
}

// xtStates returns a match of iptables that asks only for states of conntrack, in the words of nft(8); else "".
func xtStates(name string, info []byte) string {
	text, names := "ct state ", []string{"invalid", "established", "related", "new", 6: "untracked"}
	var mask uint32
	switch {
	case len(info) < matches[name].size:
		return ""
	case name == "state":
		mask = native.Uint32(info)
	case name == "conntrack":
		asked, inverted, ok := conntrackStates(info)
		if !ok {
			return ""
		}
		mask, names = uint32(asked), append(names[:6], "snat", "dnat", "untracked")
		if inverted {
			text += "!= "
		}
	default:
		return ""
	}
	var states []string
	for bit, state := range names {
		if mask&(1<<bit) != 0 && state != "" {
			states = append(states, state)
		}
	}
	return text + strings.Join(states, ",")
}

// matchAddrType reads xt_addrtype_info_v1, unless it is limited to a device.
func matchAddrType(p *Packet, info []byte) (bool, error) {
	flags := native.Uint32(info[4:])
	if p.IsLocal == nil || flags&^3 != 0 {
		return false, errUnknown
	}
	is := func(a netip.Addr, at int, invert uint32) bool {
		mask := native.Uint16(info[at:])
		return mask == 0 || (mask&(1<<p.addrType(a)) != 0) != (flags&invert != 0)
	}
	return is(p.Src().Addr(), 0, 1) && is(p.Dst().Addr(), 2, 2), nil
}

// matchRange reads xt_iprange_mtinfo.
func matchRange(p *Packet, info []byte) (bool, error) {
	in := func(a netip.Addr, at int, flag byte) bool {
		b := a.AsSlice()
		within := bytes.Compare(b, info[at:at+len(b)]) >= 0 && bytes.Compare(b, info[at+16:at+16+len(b)]) <= 0
		return info[64]&flag == 0 || within != (info[64]&(flag<<4) != 0)
	}
	return in(p.Src().Addr(), 0, 1) && in(p.Dst().Addr(), 32, 2), nil
}

func (e *evaluation) target(c *KernelChain, r *KernelRule, name string, info []byte) (verdict, error) {
	p := e.p
	switch name {
	case "REJECT":
		e.dropped(c, r, true)
		return drops, nil
	case "LOG", "NFLOG", "TCPMSS":
		return none, nil
	case "NOTRACK", "CT":
		const notrack = 1 // of the flags at the start of xt_ct_target_info
		if name == "NOTRACK" || len(info) >= 2 && native.Uint16(info)&notrack != 0 {
			e.untrack(c)
		}
		return none, nil
	case "MASQUERADE":
		return e.masquerade(c), nil
	case "REDIRECT":
		return e.redirect(c, natRange(info, p.v6()).Port()), nil
	case "DNAT", "SNAT":
		return e.translate(c, name == "DNAT", natRange(info, p.v6())), nil
	case "MARK":
		if len(info) >= 8 {
			p.Mark = p.Mark&^native.Uint32(info[4:]) ^ native.Uint32(info)
			e.marked(c, fmt.Sprintf("mark %#x", p.Mark))
			return none, nil
		}
	}
	return none, errUnknown
}

// natRange returns the first address and port of an nf_nat_range, or of the older struct for IPv4.
// It leaves out what the rule doesn't change.
func natRange(info []byte, v6 bool) netip.AddrPort {
	flags, addr, port, size := 0, 4, 36, 4
	switch {
	case len(info) < 20:
		return netip.AddrPort{}
	case len(info) < 40:
		flags, addr, port = 4, 8, 16
	case v6:
		size = 16
	}
	var a netip.Addr
	var p uint16
	if native.Uint32(info[flags:])&unix.NF_NAT_RANGE_MAP_IPS != 0 {
		a, _ = netip.AddrFromSlice(info[addr : addr+size])
	}
	if native.Uint32(info[flags:])&unix.NF_NAT_RANGE_PROTO_SPECIFIED != 0 {
		p = binary.BigEndian.Uint16(info[port:])
	}
	return netip.AddrPortFrom(a, p)
}
