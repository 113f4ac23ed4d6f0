package host

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const flagACK, flagRST = 0x10, 0x04

// segment is a TCP packet.
type segment struct {
	src, dst        netip.AddrPort
	seq, ack        uint32
	window, urgent  uint16
	flags, ttl, tos uint8
	options         []byte // whole words
	data            []byte
}

// frame returns the packet in an Ethernet frame that begins with two MAC addresses.
func (s segment) frame(macs []byte) []byte {
	const dontSplit = 0x40
	be := binary.BigEndian
	tcp := append(make([]byte, 20), s.options...)
	be.PutUint16(tcp, s.src.Port())
	be.PutUint16(tcp[2:], s.dst.Port())
	be.PutUint32(tcp[4:], s.seq)
	be.PutUint32(tcp[8:], s.ack)
	tcp[12], tcp[13] = byte(len(tcp)/4<<4), s.flags
	be.PutUint16(tcp[14:], s.window)
	be.PutUint16(tcp[18:], s.urgent)
	tcp = append(tcp, s.data...)
	addrs := slices.Concat(s.src.Addr().AsSlice(), s.dst.Addr().AsSlice())
	be.PutUint16(tcp[16:], nl.TCPChecksum(addrs, tcp))

	if s.src.Addr().Is6() {
		ip := []byte{6<<4 | s.tos>>4, s.tos << 4, 0, 0, byte(len(tcp) >> 8), byte(len(tcp)), unix.IPPROTO_TCP, s.ttl}
		return slices.Concat(macs, be.AppendUint16(nil, unix.ETH_P_IPV6), ip, addrs, tcp)
	}
	ip := slices.Concat([]byte{4<<4 | 5, s.tos, byte((20 + len(tcp)) >> 8), byte(20 + len(tcp)), 0, 0, dontSplit, 0, s.ttl, unix.IPPROTO_TCP, 0, 0}, addrs)
	be.PutUint16(ip[10:], nl.Checksum(ip))
	return slices.Concat(macs, be.AppendUint16(nil, unix.ETH_P_IP), ip, tcp)
}
