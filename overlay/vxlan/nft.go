package vxlan

import (
	"bytes"
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

var (
	filterTable   = nft.TableName{Family: nftables.TableFamilyINet, Name: overlay.FilterTable}
	redirectTable = nft.TableName{Family: nftables.TableFamilyIPv4, Name: overlay.TaskTable}
)

// elems reads the keys of a set; ok is false when the set does not exist.
func elems(t nft.TableName, name string) (keys [][]byte, ok bool, err error) {
	es, err := nft.Elems(t.Family, t.Name, name)
	if errors.Is(err, nft.ErrNoSet) {
		return nil, false, nil
	}
	for _, e := range es {
		keys = append(keys, e.Key)
	}
	return keys, err == nil, err
}

// readTable reads a table; nil if it has no chains.
func readTable(name nft.TableName) (*nft.Table, error) {
	t, err := nft.Read(name.Family, name.Name)
	if t != nil && len(t.Chains) == 0 {
		t = nil
	}
	return t, err
}

func delTable(t nft.TableName) error { return nft.DelTable(t.Family, t.Name) }

// ---- expressions ----

// r joins matches and statements to a rule.
var r = nft.Join

// saddr matches sources in a prefix, daddr destinations.
func saddr(p netip.Prefix) nft.Rule {
	return r(nft.NFProto(p.Addr().Is6()), nft.SAddr(expr.CmpOpEq, p))
}

func daddr(p netip.Prefix) nft.Rule {
	return r(nft.NFProto(p.Addr().Is6()), nft.DAddr(expr.CmpOpEq, p))
}

// saddrIn matches sources that are in a set.
func saddrIn(v6 bool, set string) nft.Rule {
	return r(nft.NFProto(v6), nft.Of(nft.LoadSrc(v6, 1)), nft.In(set))
}

// unguarded matches packets whose (device, source) is not in a set. Register 1
// has the name's 16 octets, the address follows it in register 2.
func unguarded(v6 bool, set string) nft.Rule {
	return r(nft.NFProto(v6), nft.Of(&expr.Meta{Key: expr.MetaKeyIIFNAME, Register: 1}, nft.LoadSrc(v6, 2)), nft.NotIn(set))
}

// ifIn matches packets from (or to) a device that is in a set.
func ifIn(key expr.MetaKey, set string) nft.Rule {
	return r(nft.Of(&expr.Meta{Key: key, Register: 1}), nft.In(set))
}

// published matches packets that package ingress marked: those of published
// ports, which have foreign addresses.
var published = r(nft.Of(&expr.Meta{Key: expr.MetaKeyMARK, Register: 1}), nft.Masked(spec.MarkKindMask, spec.NodeMarkBase))

var (
	ctEstablished = nft.CTBits(expr.CtKeySTATE, expr.CtStateBitESTABLISHED|expr.CtStateBitRELATED, expr.CmpOpNeq)
	ctDNAT        = nft.CTBits(expr.CtKeySTATUS, nft.IPSDstNAT, expr.CmpOpNeq)
	// reject says "administratively prohibited" by ICMP, of either family.
	reject = nft.Of(&expr.Reject{Type: unix.NFT_REJECT_ICMPX_UNREACH, Code: unix.NFT_REJECT_ICMPX_ADMIN_PROHIBITED})
	// masqPorts leaves a task none of the ports below the ephemeral ones. A task chooses the port that it sends from,
	// and a plain masquerade keeps it: one that sends from the port of an agent,
	// or from a published port, to where a client's next connection will come
	// from, would have what that client sends translated to itself, as the answer.
	masqPorts = nft.MasqHigh(1, false)
)

// tooBig matches what says that a packet was too big: ICMP's destination
// unreachable, fragmentation needed (RFC 792), or ICMPv6's packet too big (RFC 4443).
func tooBig(v6 bool) nft.Rule {
	proto, head := byte(unix.IPPROTO_ICMP), []byte{3, 4}
	if v6 {
		proto, head = unix.IPPROTO_ICMPV6, []byte{2}
	}
	return r(nft.NFProto(v6), nft.L4Proto(proto), nft.Of(nft.LoadTransport(1, 0, uint32(len(head))), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: head}))
}

// routersOutside returns the rules for "fragmentation needed" of a router outside whose address is also one of the
// network, like 10.0.0.1. The ovns would drop a packet from its gateway or a VIP, and the task would never learn the
// path's MTU. So the error gets the source address of the connection's other end, which it quotes.
func routersOutside(o overlay.Filter) (rules []nft.Rule) {
	const quotedDestination, source, checksum = 8 + 16, 12, 10 // offsets in the ICMP message, and in the IP header
	rewrite := nft.Of(nft.LoadTransport(1, quotedDestination, 4), &expr.Payload{OperationType: expr.PayloadWrite, SourceRegister: 1,
		Base: expr.PayloadBaseNetworkHeader, Offset: source, Len: 4, CsumType: expr.CsumTypeInet, CsumOffset: checksum})
	for _, p := range overlay.ParsePrefixes(o.Subnets) {
		if linked(o) && p.Addr().Is4() && nft.Rewrites() {
			rules = append(rules, r(tooBig(false), nft.IIF(overlay.OutDev), saddr(p), ctEstablished, rewrite))
		}
	}
	return rules
}

// ---- the ovns ----

const (
	setGuard   = "guard"
	setGuard6  = "guard6"
	setLocals  = "locals"
	setLocals6 = "locals6"
)

var (
	guardType  = nftables.MustConcatSetType(nftables.TypeIFName, nftables.TypeIPAddr)
	guard6Type = nftables.MustConcatSetType(nftables.TypeIFName, nftables.TypeIP6Addr)
)

var unspecified6 = netip.PrefixFrom(netip.IPv6Unspecified(), 128)

// linkLocal6 is RFC 4291's. Each such address is a neighbour on the task's device.
var linkLocal6 = netip.MustParsePrefix("fe80::/10")

// filterRules is the table of an ovns.
//
// The chain "source" drops what a task sends with an address that isn't its
// own, before conntrack or a VIP can see it, each fragment before it is joined
// with another task's to a packet that comes from that one's device; and what it
// sends to link-local IPv6 addresses, which the ovns would ask for and remember.
// "entry" does so for what other nodes send with an address that isn't of the
// network, but for replies.
// "forward" lets through what is within the network, and between a local task
// and the way out. Both let through what package ingress marked as belonging to
// a published port. "leak" stops what conntrack would not translate, such as the
// late RST of a forgotten connection, from leaving with a task's own address.
//
// "self" has the ovns itself believe nobody that a packet was too big. It makes
// no connections. What it says to others, a task could quote as its answer to
// another task (icmp_err in net/ipv4/icmp.c asks for no more), and it would
// forward to that one nothing larger for ten minutes (net.ipv4.route.mtu_expires).
// Errors of connections, VIPs' among them, are forwarded.
//
// Without published ports, an internal network's table uses no conntrack, so that
// its packets need not be tracked where the VIP data path doesn't.
func filterRules(o overlay.Filter) nft.Ruleset {
	task := overlay.PortPrefix + "*"
	vx, out := overlay.VXLANDev, overlay.OutDev
	entry := append(routersOutside(o), r(nft.IIFNot(vx), nft.Accept))
	for _, p := range overlay.ParsePrefixes(o.Subnets) {
		entry = append(entry, r(saddr(p), nft.Accept))
	}
	if linked(o) {
		entry = append(entry, r(published, nft.Accept), r(ctEstablished, nft.Accept))
	}
	entry = append(entry, r(nft.Because(whyForeign, nft.Drop)))
	forward := []nft.Rule{
		r(nft.IIF(vx), nft.OIF(task), nft.Accept),
		r(nft.OIF(vx), nft.IIF(task), nft.Accept),
		r(nft.IIF(task), nft.OIF(task), nft.Accept),
	}
	if o.MSS6 > 0 {
		forward = slices.Insert(forward, 0, r(nft.NFProto(true), nft.L4Proto(unix.IPPROTO_TCP), nft.LimitMSS(uint16(o.MSS6))))
	}
	rs := nft.Ruleset{Family: filterTable.Family, Name: filterTable.Name, Sets: guardSets()}
	if o.Out {
		forward = append(forward,
			r(nft.IIF(task), nft.OIF(out), nft.Accept),
			r(nft.IIF(out), nft.OIF(task), ctEstablished, nft.Accept),
			r(published, nft.Accept),
			r(nft.IIF(out), nft.OIF(vx), ctEstablished, nft.Accept),
		)
		for _, p := range overlay.ParsePrefixes(o.Subnets) { // only the stand-ins of backends are routed there
			forward = append(forward, r(nft.IIF(vx), nft.OIF(out), daddr(p), nft.Accept))
		}
	}
	if o.In {
		forward = append(forward, r(published, nft.Accept), r(nft.OIF(out), nft.Because(whyForward, reject)))
	}
	forward = append(forward, r(nft.Because(whyForward, nft.Drop))) // as the policy, but counted
	source := []nft.Rule{
		r(nft.IIFNot(task), nft.Accept),
		r(unguarded(false, setGuard), nft.Because(whySpoofed, nft.Drop)),
	}
	if o.Alone == "" {
		source = append(source, r(nft.NFProto(false), nft.Accept))
	}
	source = append(source,
		// The task's kernel says such things by itself, as it does to each link.
		r(saddr(linkLocal6), nft.Because(whyNeighbour, nft.Drop)),
		r(saddr(unspecified6), nft.Because(whyNeighbour, nft.Drop)),
		r(unguarded(true, setGuard6), nft.Because(whySpoofed, nft.Drop)),
		r(daddr(linkLocal6), nft.Because(whyNeighbour, nft.Drop)),
	)
	if o.Alone != "" {
		// Each node stops its own tasks, before a VIP can see them. What a
		// published port's client sent comes from elsewhere, and goes elsewhere.
		for _, p := range overlay.ParsePrefixes(o.Alone) {
			source = append(source, r(daddr(p), nft.Accept))
		}
		for _, p := range overlay.ParsePrefixes(o.Subnets) {
			source = append(source, r(daddr(p), nft.Because(whyAlone, nft.Drop)))
		}
	}
	inside := nft.At(reserved.Inside, forward...)
	inside.Drop = true
	rs.Chains = []nft.Chain{
		nft.At(reserved.Source, source...),
		nft.At(reserved.Entry, entry...),
		inside,
		nft.At(reserved.Self, r(tooBig(false), nft.Because(whyTooBig, nft.Drop)), r(tooBig(true), nft.Because(whyTooBig, nft.Drop))),
	}
	if linked(o) {
		masq := []nft.Rule{r(nft.OIF(out), nft.NFProto(false), masqPorts), r(nft.OIF(out), nft.NFProto(false), nft.Masq)}
		leak := []nft.Rule{r(nft.OIF(out), saddrIn(false, setLocals), nft.Because(whyLeak, nft.Drop))}
		if slices.ContainsFunc(overlay.ParsePrefixes(o.Subnets), func(p netip.Prefix) bool { return p.Addr().Is6() }) {
			masq = append(masq, r(nft.OIF(out), nft.NFProto(true), masqPorts), r(nft.OIF(out), nft.NFProto(true), nft.Masq))
			leak = append(leak, r(nft.OIF(out), saddrIn(true, setLocals6), nft.Because(whyLeak, nft.Drop)))
		}
		rs.Chains = append(rs.Chains, nft.At(reserved.WayOut, masq...), nft.At(reserved.Leak, leak...))
	}
	if o.Gateways != "" {
		rs.Chains = append(rs.Chains, nft.At(reserved.Gateway, gatewayRules(o)...))
	}
	return rs
}

// linked reports whether a network exchanges packets with the host.
func linked(o overlay.Filter) bool { return o.Out || o.In }

// gatewayRules send a task's connections to a gateway on to the node, with its published ports. The ovns still answers pings.
func gatewayRules(o overlay.Filter) (rules []nft.Rule) {
	toHost := nft.Of(
		&expr.Immediate{Register: 1, Data: o.Host.AsSlice()},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1},
	)
	for _, p := range overlay.ParsePrefixes(o.Gateways) {
		for _, proto := range []byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP} {
			rules = append(rules, r(daddr(p), nft.L4Proto(proto), nft.IIF(overlay.PortPrefix+"*"), toHost))
		}
	}
	return rules
}

// guardSets are the sets of the guards. Their elements stay, whatever the rules are.
func guardSets() []nft.Set {
	return []nft.Set{{Name: setGuard, Key: guardType}, {Name: setGuard6, Key: guard6Type}, {Name: setLocals, Key: nftables.TypeIPAddr}, {Name: setLocals6, Key: nftables.TypeIP6Addr}}
}

// readFilter reads an ovns's table and the guards in it; is is nil where it is
// absent. Where the table is wrong its guards still count: writing it anew keeps
// them.
func readFilter(o overlay.Filter) (is *overlay.Filter, whole, parts []guard, err error) {
	t, err := readTable(filterTable)
	if err != nil || t == nil {
		return nil, nil, nil, err
	}
	o.Fault = filterRules(o).Fault(t)
	whole, parts, complete, err := readGuards()
	if !complete && o.Fault == "" {
		o.Fault = "sets are missing"
	}
	return &o, whole, parts, err
}

// readGuards reads the guards. One that is not in all the sets that it belongs in
// is in parts.
func readGuards() (whole, parts []guard, complete bool, err error) {
	locals := map[netip.Addr]bool{}
	keys, ok, err := elems(filterTable, setLocals)
	if err != nil || !ok {
		return nil, nil, false, err
	}
	for _, k := range keys {
		if a, ok := netip.AddrFromSlice(k); ok {
			locals[a] = true
		}
	}
	// A table from before the set is written anew, and the set with it.
	keys6, has6, err := elems(filterTable, setLocals6)
	if err != nil {
		return nil, nil, false, err
	}
	for _, k := range keys6 {
		if a, ok := netip.AddrFromSlice(k); ok {
			locals[a] = true
		}
	}
	guarded := map[netip.Addr]bool{}
	for _, name := range []string{setGuard, setGuard6} {
		keys, ok, err := elems(filterTable, name)
		if err != nil || !ok {
			return nil, nil, false, err
		}
		for _, k := range keys {
			if len(k) < unix.IFNAMSIZ {
				continue
			}
			dev, _, _ := bytes.Cut(k[:unix.IFNAMSIZ], []byte{0})
			a, ok := netip.AddrFromSlice(k[unix.IFNAMSIZ:])
			if !ok {
				continue
			}
			guarded[a] = true
			if g := (guard{string(dev), a}); (a.Is4() || has6) && !locals[a] {
				parts = append(parts, g)
			} else {
				whole = append(whole, g)
			}
		}
	}
	for a := range locals {
		if !guarded[a] {
			parts = append(parts, guard{"", a})
		}
	}
	return whole, parts, has6, nil
}

// guard is what the sets say of one address.
type guard struct {
	dev  string
	addr netip.Addr
}

func (g guard) in(netns string) overlay.Guard {
	return overlay.Guard{Netns: netns, Dev: g.dev, Addr: g.addr}
}

// putFilter writes the table with the guards it has, whole ones only.
func putFilter(o overlay.Filter) error {
	rs := filterRules(o)
	whole, _, _, err := readGuards()
	if err != nil {
		return err
	}
	for i := range rs.Sets {
		s := &rs.Sets[i]
		s.Fixed = true
		for _, g := range whole {
			if k := guardKey(g.in(o.Netns), s.Name); k != nil {
				s.Elems = append(s.Elems, nft.Key(k))
			}
		}
	}
	return rs.Write()
}

// guardKey is a guard's element of a set, nil if it has none in that.
func guardKey(g overlay.Guard, setName string) []byte {
	switch {
	case setName == setGuard && g.Addr.Is4(), setName == setGuard6 && g.Addr.Is6():
		return append(nft.IfName(g.Dev), g.Addr.AsSlice()...)
	case setName == setLocals && g.Addr.Is4(), setName == setLocals6 && g.Addr.Is6():
		return g.Addr.AsSlice()
	}
	return nil
}

// putGuard adds a guard to its sets; one that is there is no error.
func putGuard(o overlay.Guard) error {
	t := nft.Begin(filterTable.Family, filterTable.Name)
	for _, s := range guardSets() {
		if k := guardKey(o, s.Name); k != nil {
			t.AddElems(s.Name, nft.Key(k))
		}
	}
	if err := t.Commit(); err != nil {
		return fmt.Errorf("add %s: %w", o, err)
	}
	return nil
}

// delGuard removes a guard. Its address leaves the locals as well, unless
// another device has it by now.
func delGuard(o overlay.Guard) error {
	guards := setGuard
	if o.Addr.Is6() {
		guards = setGuard6
	}
	keys, ok, err := elems(filterTable, guards)
	if err != nil || !ok {
		return err
	}
	elsewhere := slices.ContainsFunc(keys, func(k []byte) bool {
		return len(k) > unix.IFNAMSIZ && bytes.Equal(k[unix.IFNAMSIZ:], o.Addr.AsSlice()) && !bytes.Equal(k, guardKey(o, guards))
	})
	t := nft.Begin(filterTable.Family, filterTable.Name)
	for _, s := range guardSets() {
		k := guardKey(o, s.Name)
		if k == nil || (s.Name == setLocals || s.Name == setLocals6) && elsewhere {
			continue
		}
		// Deleting what a set lacks would fail the transaction.
		there, err := nft.Has(filterTable.Family, filterTable.Name, s.Name, k)
		if err != nil {
			return fmt.Errorf("%s: %w", o, err)
		}
		if there {
			t.DelElems(s.Name, nft.Key(k))
		}
	}
	if err := t.Commit(); err != nil {
		return fmt.Errorf("delete %s: %w", o, err)
	}
	return nil
}

// ---- the task ----

// redirectRules sends what a task asks 127.0.0.11:53 to the port where its
// resolver listens, so that the task itself can have port 53 on all addresses.
//
// To translate an address the kernel tracks all connections of the namespace, as a
// task's own rules expect it.
func redirectRules(o overlay.Redirect) nft.Ruleset {
	if o.Stateless && nft.Rewrites() {
		return statelessRedirect(o.Port)
	}
	var rules []nft.Rule
	for _, proto := range []byte{unix.IPPROTO_UDP, unix.IPPROTO_TCP} {
		rules = append(rules, r(
			nft.Of(nft.LoadDst(false, 1), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: overlay.DNSAddr.AsSlice()}),
			nft.L4Proto(proto),
			nft.Of(
				nft.LoadTransport(1, 2, 2), &expr.Cmp{Op: expr.CmpOpEq, Register: 1, Data: []byte{0, 53}},
				&expr.Immediate{Register: 1, Data: overlay.DNSAddr.AsSlice()},
				&expr.Immediate{Register: 2, Data: []byte{byte(o.Port >> 8), byte(o.Port)}},
				&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: 1, RegProtoMin: 2},
			)))
	}
	return nft.Ruleset{Family: redirectTable.Family, Name: redirectTable.Name, Chains: []nft.Chain{nft.At(reserved.DNS, rules...)}}
}

func observeRedirect(o overlay.Redirect) (*overlay.Redirect, error) {
	t, err := readTable(redirectTable)
	if err != nil || t == nil {
		return nil, err
	}
	if o.Fault = redirectRules(o).Fault(t); o.Fault == "" {
		o.Fault, err = answersFault(o)
	}
	return &o, err
}
