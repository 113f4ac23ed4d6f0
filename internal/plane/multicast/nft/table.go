package nft

import (
	"cmp"
	"encoding/binary"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/multicast"
	"github.com/shoalnet/shoal/spec"
)

// Reasons of counted drops. The first and the last are those of other packets, too.
const (
	whySpoofed = "spoofed-source"
	whyRate    = "multicast-rate"
	whyPolicy  = "policy"
)

// Maps from a group to its chain.
const (
	mapSend = "send"
	mapTake = "take"
)

const (
	// packetBytes turns the rate of packets into one of bytes. One packet can have 64 kB until the kernel segments it.
	packetBytes = 1500
	// minBurst lets the fragments of the largest datagram pass at any rate.
	minBurst = 100

	etherDst, etherSrc = 0, 6
	ip6Src             = 8
	ip6Fragment        = 44
	echoRequest6       = 128
)

var (
	r          = nft.Join
	families   = []bool{false, true} // IPv6?
	linkLocal6 = netip.MustParsePrefix("fe80::/10")
)

// table is a table as it should be.
type table struct {
	sets   []nft.Set
	chains []nft.Chain
}

// builder makes the table of a network. It leaves out the devices that don't exist.
type builder struct {
	table
	multicast.Network
	devices map[string]uint32 // indices
	elems   map[string][]nftables.SetElement
}

func tableOf(n multicast.Network, devices map[string]uint32) table {
	b := &builder{Network: n, devices: devices, elems: map[string][]nftables.SetElement{}}
	for _, g := range n.Groups {
		b.group(g)
	}
	for _, t := range n.Tasks {
		if devices[t.Device] == 0 {
			continue
		}
		b.at(t.Device, b.fromTask(t))
		if n.Admissions != nil {
			b.add(nft.Chain{Name: "to-" + t.Device, Rules: b.toTask(t)})
		}
	}
	if devices[reserved.DevVXLAN] != 0 {
		b.at(reserved.DevVXLAN, b.fromNodes())
	}
	verdict := nftables.TypeVerdict
	for _, v6 := range families {
		for _, m := range []string{name(mapSend, v6), name(mapTake, v6)} {
			b.sets = append(b.sets, nft.Set{Name: m, Key: nft.AddrType(v6), Data: &verdict, Elems: b.elems[m]})
		}
		for _, service := range slices.Sorted(maps.Keys(n.Admissions)) {
			b.sets = append(b.sets, admitted(service, n.Admissions[service], v6)...)
		}
	}
	return b.table
}

// add adds a chain. Each rule's comment has its digest.
func (b *builder) add(c nft.Chain) {
	for i, x := range c.Rules {
		c.Rules[i].Comment = x.Label(nft.Digest(family, x.Exprs...))
	}
	b.chains = append(b.chains, c)
}

func (b *builder) at(device string, rules []nft.Rule) {
	c := nft.At(reserved.Copy, rules...)
	c.Name, c.Device = strings.TrimSuffix(c.Name, "*")+device, device
	b.add(c)
}

// group adds the chains of a group.
func (b *builder) group(g multicast.Group) {
	v6, suffix := g.Addr.Is6(), "-"+strings.ReplaceAll(g.Addr.String(), ":", "_")
	take := []nft.Rule{r(setMAC(etherDst, macOf(g.Addr)), setMAC(etherSrc, sourceFor(g.Addr)))}
	for _, device := range g.Tasks {
		switch index := b.devices[device]; {
		case index == 0:
		case b.Admissions != nil:
			take = append(take, r(notFrom(index), nft.Jump("to-"+device)))
		default:
			take = append(take, r(notFrom(index), dup(index)))
		}
	}
	end := nft.Drop
	if len(take) > 1 {
		b.add(nft.Chain{Name: mapTake + suffix, Rules: append(take, nft.Drop)})
		b.elems[name(mapTake, v6)] = append(b.elems[name(mapTake, v6)], nft.To(g.Addr.AsSlice(), mapTake+suffix))
		end = nft.Goto(mapTake + suffix)
	}
	send := []nft.Rule{setMAC(etherSrc, spec.VTEPMAC(b.Node))}
	if vx := b.devices[reserved.DevVXLAN]; vx != 0 {
		for _, node := range g.Nodes {
			send = append(send, r(setMAC(etherDst, spec.VTEPMAC(node)), dup(vx)))
		}
	}
	b.add(nft.Chain{Name: mapSend + suffix, Rules: append(send, end)})
	b.elems[name(mapSend, v6)] = append(b.elems[name(mapSend, v6)], nft.To(g.Addr.AsSlice(), mapSend+suffix))
}

// fromTask returns the rules for what a task sends. What they accept goes on to the network's usual rules.
func (b *builder) fromTask(t multicast.Task) []nft.Rule {
	rules := []nft.Rule{
		r(meta(expr.MetaKeyPKTTYPE, expr.CmpOpEq, unix.PACKET_HOST), nft.Accept),
		r(protocol(expr.CmpOpNeq, false), protocol(expr.CmpOpNeq, true), nft.Accept),
		// Reports of memberships and neighbour discovery are between a task and this namespace.
		r(is(false), nft.L4Proto(unix.IPPROTO_IGMP), nft.Accept),
		r(is(true), nft.L4Proto(unix.IPPROTO_ICMPV6), nft.Of(nft.LoadTransport(1, 0, 1), compare(expr.CmpOpNeq, echoRequest6)), nft.Accept),
	}
	for _, v6 := range families {
		foreign := is(v6)
		for _, a := range t.Addrs {
			if a.Is6() != v6 {
				continue
			}
			foreign = r(foreign, nft.Of(nft.LoadSrc(v6, 1), compare(expr.CmpOpNeq, a.AsSlice()...)))
			if v6 { // answers to a link-local address wouldn't be routed
				rules = append(rules, r(is(true), nft.SAddr(expr.CmpOpEq, linkLocal6),
					nft.Of(&expr.Immediate{Register: 1, Data: a.AsSlice()}, nft.StoreAddr6{Reg: 1, Offset: ip6Src})))
			}
		}
		rules = append(rules, r(foreign, nft.Because(whySpoofed, nft.Drop)))
	}
	rate := uint64(b.Rate)                   //nolint:gosec // spec limits the rate
	burst := uint32(max(b.Rate/5, minBurst)) //nolint:gosec // the same
	for _, limit := range []*expr.Limit{
		{Type: expr.LimitTypePkts, Over: true, Unit: expr.LimitTimeSecond, Rate: rate, Burst: burst},
		{Type: expr.LimitTypePktBytes, Over: true, Unit: expr.LimitTimeSecond, Rate: rate * packetBytes, Burst: minBurst * packetBytes},
	} {
		rules = append(rules, r(nft.Of(limit), nft.Because(whyRate, nft.Drop)))
	}
	return append(rules, r(is(false), follow(mapSend, false)), r(is(true), follow(mapSend, true)), nft.Drop)
}

// fromNodes returns the rules for what other nodes send.
func (b *builder) fromNodes() (rules []nft.Rule) {
	for _, subnet := range b.Subnets {
		v6 := subnet.Addr().Is6()
		rules = append(rules, r(is(v6), nft.SAddr(expr.CmpOpEq, subnet), follow(mapTake, v6)))
	}
	return rules
}

// toTask returns the rules that give a task its copy, if the rules of services allow it.
func (b *builder) toTask(t multicast.Task) (rules []nft.Rule) {
	deliver := r(dup(b.devices[t.Device]), nft.Return)
	for _, v6 := range families {
		anyPort, somePorts := admissionSets(t.Service, v6)
		from, port := nft.LoadSrc(v6, unix.NFT_REG32_00), unix.NFT_REG32_00+nft.AddrType(v6).Bytes/4
		rules = append(rules,
			r(is(v6), nft.Of(nft.LoadSrc(v6, 1)), nft.In(anyPort), deliver),
			r(is(v6), laterFragment(v6), nft.Of(from, &expr.Immediate{Register: port, Data: []byte{0, 0}}), nft.In(somePorts), deliver),
			r(is(v6), nft.L4Proto(unix.IPPROTO_UDP), nft.Of(from, nft.LoadTransport(port, 2, 2)), nft.In(somePorts), deliver))
	}
	return append(rules, nft.Because(whyPolicy, nft.Return))
}

func admissionSets(service string, v6 bool) (anyPort, somePorts string) {
	service = cmp.Or(service, "alone")
	return name("any-"+service, v6), name("ports-"+service, v6)
}

// admitted returns the sets of an Admission. Port 0 stands for a sender's later fragments, which have no port. They
// are useless without their first one.
func admitted(service string, in multicast.Admission, v6 bool) []nft.Set {
	anyPort := nft.Set{Key: nft.AddrType(v6)}
	somePorts := nft.Set{Key: nftables.MustConcatSetType(nft.AddrType(v6), nftables.TypeInetService)}
	anyPort.Name, somePorts.Name = admissionSets(service, v6)
	for _, a := range in.Any {
		if a.Is6() == v6 {
			anyPort.Elems = append(anyPort.Elems, nft.Key(a.AsSlice()))
		}
	}
	for _, p := range in.Ports {
		if p.Addr().Is6() != v6 {
			continue
		}
		for _, port := range []uint16{p.Port(), 0} {
			somePorts.Elems = append(somePorts.Elems, nft.Key(append(binary.BigEndian.AppendUint16(p.Addr().AsSlice(), port), 0, 0)))
		}
	}
	return []nft.Set{anyPort, somePorts}
}

// macOf returns the MAC address of a group (RFC 1112 section 6.4, RFC 2464 section 7), or that of broadcasts.
func macOf(group netip.Addr) net.HardwareAddr {
	switch a := group.As16(); {
	case !group.IsMulticast():
		return net.HardwareAddr{0xff, 0xff, 0xff, 0xff, 0xff, 0xff}
	case group.Is4():
		return net.HardwareAddr{0x01, 0x00, 0x5e, a[13] & 0x7f, a[14], a[15]}
	default:
		return net.HardwareAddr{0x33, 0x33, a[12], a[13], a[14], a[15]}
	}
}

// sourceFor returns the source MAC address of the copies that a group's members get. It makes the Internet checksum
// of the Ethernet header zero.
//
// A packet from another node may carry the sum of its bytes (CHECKSUM_COMPLETE). The statement dup puts the header
// back without adding it to that sum, and the task's veth then subtracts it. With any other header, the member's
// kernel would take a long datagram for damaged.
func sourceFor(group netip.Addr) net.HardwareAddr {
	source := net.HardwareAddr{0x02, 0x53, 0x6d, 0}
	var sum uint32
	for word := range slices.Chunk(slices.Concat([]byte(macOf(group)), source, etherType(group.Is6())), 2) {
		sum += uint32(binary.BigEndian.Uint16(word))
	}
	return binary.BigEndian.AppendUint16(source, uint16(0xffff-sum%0xffff)) //nolint:gosec // it is 1 to 0xffff
}
