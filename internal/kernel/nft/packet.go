package nft

import (
	"bytes"
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"
)

// Packet is a packet that is not sent, to find out what the rules would do with it.
type Packet struct {
	IP   []byte // from the IP header on
	Link []byte // the Ethernet header, if there is one

	IIF, OIF           string // devices; "": none
	IIFIndex, OIFIndex int
	Mark               uint32
	User               uint32 // and group, of the socket that sends it

	// What conntrack knows of its connection, of which it is the first packet, or the answer to that.
	Reply     bool
	Untracked bool
	CTMark    uint32
	DNAT      bool           // its destination was translated
	To        netip.AddrPort // its destination before that
	SNAT      bool           // its source was translated

	// IsLocal tells whether an address is the namespace's own. AddrOf returns the address of a
	// device that the kernel sends with.
	IsLocal func(netip.Addr) bool
	AddrOf  func(dev int, v6 bool) netip.Addr
	// Pick selects one of the backends of a balancer, which then has as many as Choices.
	Pick, Choices int
}

// NewPacket makes the first packet of a connection. l4 is what follows the IP header.
func NewPacket(src, dst netip.Addr, proto byte, l4 []byte) *Packet {
	p := &Packet{To: netip.AddrPortFrom(dst, 0)}
	if dst.Is4() {
		p.IP = make([]byte, 20, 20+len(l4))
		p.IP[0], p.IP[8], p.IP[9] = 0x45, 64, proto
		binary.BigEndian.PutUint16(p.IP[2:], uint16(20+len(l4)))
		copy(p.IP[12:], src.AsSlice())
		copy(p.IP[16:], dst.AsSlice())
	} else {
		p.IP = make([]byte, 40, 40+len(l4))
		p.IP[0], p.IP[6], p.IP[7] = 0x60, proto, 64
		binary.BigEndian.PutUint16(p.IP[4:], uint16(len(l4)))
		copy(p.IP[8:], src.AsSlice())
		copy(p.IP[24:], dst.AsSlice())
	}
	p.IP = append(p.IP, l4...)
	if len(l4) >= 4 && proto != unix.IPPROTO_ICMP && proto != unix.IPPROTO_ICMPV6 {
		p.To = p.Dst()
	}
	return p
}

// Enter has the packet come to another namespace, which knows nothing of its connection.
func (p *Packet) Enter() {
	p.Mark, p.CTMark, p.Untracked, p.DNAT, p.SNAT, p.To = 0, 0, false, false, false, p.Dst()
}

// Clone returns a copy that rules can change.
func (p *Packet) Clone() *Packet {
	c := *p
	c.IP, c.Link = bytes.Clone(p.IP), bytes.Clone(p.Link)
	return &c
}

// tcpFlagsAt is where the TCP header has its flags.
const tcpFlagsAt = 13

// Answer returns the packet that answers p, by no device yet.
func (p *Packet) Answer() *Packet {
	a := &Packet{IP: bytes.Clone(p.IP), Reply: true, Untracked: p.Untracked, CTMark: p.CTMark, DNAT: p.DNAT, SNAT: p.SNAT, To: p.To,
		IsLocal: p.IsLocal, AddrOf: p.AddrOf}
	a.SetSrc(p.Dst())
	a.SetDst(p.Src())
	if at := p.header() + tcpFlagsAt; p.Proto() == unix.IPPROTO_TCP && at < len(a.IP) {
		a.IP[at] |= 0x10 // ACK
	}
	return a
}

// state is the state of its connection, as a bit.
func (p *Packet) state() uint32 {
	switch {
	case p.Untracked:
		return ctUntracked
	case p.Reply:
		return ctEstablished
	}
	return ctNew
}

// status is the status of its connection, as bits (enum ip_conntrack_status).
func (p *Packet) status() (bits uint32) {
	const seenReply, confirmed, srcNAT = 1 << 1, 1 << 3, 1 << 4
	for bit, set := range map[uint32]bool{seenReply | confirmed: p.Reply, srcNAT: p.SNAT, IPSDstNAT: p.DNAT} {
		if set {
			bits |= bit
		}
	}
	return bits
}

// addrType is the type of an address's route (RTN_…).
func (p *Packet) addrType(a netip.Addr) uint32 {
	switch {
	case a.IsMulticast():
		return unix.RTN_MULTICAST
	case p.IsLocal(a):
		return unix.RTN_LOCAL
	}
	return unix.RTN_UNICAST
}

func (p *Packet) v6() bool { return p.IP[0]>>4 == 6 }

func (p *Packet) header() int {
	if p.v6() {
		return 40
	}
	return 20
}

// clientAt is where the IP header has the address of the connection's client.
func (p *Packet) clientAt() int {
	at, size := 12, 4
	if p.v6() {
		at, size = 8, 16
	}
	if p.Reply {
		return at + size
	}
	return at
}

// client is the end that has opened the connection.
func (p *Packet) client() netip.AddrPort {
	if p.Reply {
		return p.Dst()
	}
	return p.Src()
}

// Proto returns the transport protocol (IPPROTO_…).
func (p *Packet) Proto() byte {
	if p.v6() {
		return p.IP[6]
	}
	return p.IP[9]
}

func (p *Packet) hasPorts() bool {
	return slices.Contains([]byte{unix.IPPROTO_TCP, unix.IPPROTO_UDP, unix.IPPROTO_SCTP}, p.Proto()) && len(p.IP) >= p.header()+4
}

func (p *Packet) end(at, at6, port int) netip.AddrPort {
	b := p.IP[at : at+4]
	if p.v6() {
		b = p.IP[at6 : at6+16]
	}
	a, _ := netip.AddrFromSlice(b)
	if !p.hasPorts() {
		return netip.AddrPortFrom(a, 0)
	}
	return netip.AddrPortFrom(a, binary.BigEndian.Uint16(p.IP[p.header()+port:]))
}

// Src returns the source address and port.
func (p *Packet) Src() netip.AddrPort { return p.end(12, 8, 0) }

// Dst returns the destination address and port.
func (p *Packet) Dst() netip.AddrPort { return p.end(16, 24, 2) }

// SetDst translates the destination; SetSrc the source. A port of 0 stays.
func (p *Packet) SetDst(to netip.AddrPort) { p.set(16, 24, 2, to) }

// SetSrc translates the source.
func (p *Packet) SetSrc(to netip.AddrPort) { p.set(12, 8, 0, to) }

func (p *Packet) set(at, at6, port int, to netip.AddrPort) {
	if a := to.Addr(); a.IsValid() && a.Is6() == p.v6() {
		if a.Is6() {
			at = at6
		}
		copy(p.IP[at:], a.AsSlice())
	}
	if to.Port() != 0 && p.hasPorts() {
		binary.BigEndian.PutUint16(p.IP[p.header()+port:], to.Port())
	}
}
