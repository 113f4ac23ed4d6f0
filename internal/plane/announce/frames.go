package announce

import (
	"encoding/binary"
	"net"
	"net/netip"
	"slices"

	"github.com/mdlayher/arp"
	"github.com/mdlayher/ethernet"
	"github.com/mdlayher/ndp"
	"golang.org/x/net/ipv6"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// EtherTypes of the frames that a Link carries, besides reserved.EtherElection.
const (
	EtherARP  = uint16(ethernet.EtherTypeARP)
	EtherIPv6 = uint16(ethernet.EtherTypeIPv6)
)

// Fields of the IPv6 header of neighbour discovery (RFC 8200, section 3; RFC 4861, section 4.3).
const (
	OffsetNextHeader = 6
	NextHeaderICMP   = 58
	hopLimit         = 255
)

// Frame is an Ethernet frame.
type Frame struct {
	Type    uint16
	Peer    net.HardwareAddr // the receiver of a frame to send, or the sender of one that was heard
	Payload []byte
}

// Claim is a machine's word that it has an address.
type Claim struct {
	Addr netip.Addr
	MAC  net.HardwareAddr
	// Announces tells that nobody has asked.
	Announces bool
}

// Broadcast returns the frame that carries a message of the election to all machines of a link.
func Broadcast(message []byte) Frame {
	return Frame{Type: reserved.EtherElection, Peer: ethernet.Broadcast, Payload: message}
}

// Probe returns the question who has an address. It changes no machine's entry for that address (RFC 5227, section
// 2.1.1). With IPv6 it is an ordinary solicitation, because all machines would get the answer to a probe of duplicate
// address detection.
func (d Device) Probe(a netip.Addr) Frame {
	if a.Is4() {
		return d.arp(arp.OperationRequest, netip.IPv4Unspecified(), a)
	}
	return d.Ask(a)
}

// Ask returns an ordinary question for a neighbour's MAC address.
func (d Device) Ask(a netip.Addr) Frame {
	from := d.source(a)
	if a.Is4() {
		if !from.IsValid() {
			from = netip.IPv4Unspecified()
		}
		return d.arp(arp.OperationRequest, from, a)
	}
	if m := d.MAC; !from.IsValid() { // RFC 4291, appendix A
		from = netip.AddrFrom16([16]byte{0xfe, 0x80, 8: m[0] ^ 2, m[1], m[2], 0xff, 0xfe, m[3], m[4], m[5]})
	}
	group, _ := ndp.SolicitedNodeMulticast(a) // a is an IPv6 address
	return discovery(from, group, &ndp.NeighborSolicitation{
		TargetAddress: a, Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Source, Addr: d.MAC}},
	})
}

// Announce returns the frames that tell all machines of the link that the device has an address. Some routers heed
// only a request of ARP, and others only a reply.
func (d Device) Announce(a netip.Addr) []Frame {
	if a.Is4() {
		return []Frame{d.arp(arp.OperationRequest, a, a), d.arp(arp.OperationReply, a, a)}
	}
	return []Frame{discovery(a, netip.IPv6LinkLocalAllNodes(), &ndp.NeighborAdvertisement{
		Override: true, TargetAddress: a,
		Options: []ndp.Option{&ndp.LinkLayerAddress{Direction: ndp.Target, Addr: d.MAC}},
	})}
}

func (d Device) arp(op arp.Operation, from, target netip.Addr) Frame {
	p := arp.Packet{
		HardwareType: 1, ProtocolType: uint16(ethernet.EtherTypeIPv4), HardwareAddrLength: 6, IPLength: 4,
		Operation: op, SenderHardwareAddr: d.MAC, SenderIP: from, TargetHardwareAddr: make([]byte, 6), TargetIP: target,
	}
	if op == arp.OperationReply {
		p.TargetHardwareAddr = d.MAC // Linux takes no other reply for an announcement
	}
	b, _ := p.MarshalBinary() // it never fails
	return Frame{Type: EtherARP, Peer: ethernet.Broadcast, Payload: b}
}

// discovery returns a message of neighbour discovery to a multicast group.
func discovery(from, group netip.Addr, m ndp.Message) Frame {
	body, _ := ndp.MarshalMessageChecksum(m, from, group) // its addresses are valid
	header := []byte{6 << 4, 0, 0, 0, 0, 0, NextHeaderICMP, hopLimit}
	binary.BigEndian.PutUint16(header[4:], uint16(len(body)))
	to := group.AsSlice()
	return Frame{
		Type: EtherIPv6, Peer: append(net.HardwareAddr{0x33, 0x33}, to[12:]...), // RFC 2464, section 7
		Payload: slices.Concat(header, from.AsSlice(), to, body),
	}
}

// Parse returns the Claim that a frame makes, if it makes one.
func Parse(f Frame) (Claim, bool) {
	b := f.Payload
	switch {
	case f.Type == EtherARP && len(b) > 5 && b[4] == 6 && b[5] == 4: // the lengths of its addresses
		var p arp.Packet
		if p.UnmarshalBinary(b) != nil || p.SenderIP.IsUnspecified() {
			return Claim{}, false
		}
		return Claim{Addr: p.SenderIP, MAC: p.SenderHardwareAddr, Announces: p.SenderIP == p.TargetIP}, true
	case f.Type == EtherIPv6 && len(b) >= ipv6.HeaderLen+24 && b[OffsetNextHeader] == NextHeaderICMP &&
		b[OffsetNextHeader+1] == hopLimit && b[ipv6.HeaderLen] == byte(ipv6.ICMPTypeNeighborAdvertisement):
		// Its options are left alone: the frame's sender is the machine.
		m, _ := ndp.ParseMessage(b[ipv6.HeaderLen:][:24])
		if a, ok := m.(*ndp.NeighborAdvertisement); ok {
			return Claim{Addr: a.TargetAddress, MAC: slices.Clone(f.Peer), Announces: !a.Solicited}, true
		}
	}
	return Claim{}, false
}

// Asked returns the address that a frame asks for, if it is such a question.
func Asked(f Frame) (netip.Addr, bool) {
	b := f.Payload
	switch {
	case f.Type == EtherARP && len(b) > 5 && b[4] == 6 && b[5] == 4:
		var p arp.Packet
		err := p.UnmarshalBinary(b)
		return p.TargetIP, err == nil && p.Operation == arp.OperationRequest
	case f.Type == EtherIPv6 && len(b) >= ipv6.HeaderLen+24 && b[OffsetNextHeader] == NextHeaderICMP &&
		b[ipv6.HeaderLen] == byte(ipv6.ICMPTypeNeighborSolicitation):
		return netip.AddrFromSlice(b[ipv6.HeaderLen+8:][:16])
	}
	return netip.Addr{}, false
}
