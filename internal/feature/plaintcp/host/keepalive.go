package host

import (
	"encoding/binary"
	"net/netip"
	"slices"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// keepaliveWindow marks keepalives. It also keeps the window that firewalls see wide open. bpf/plain.c has the same.
const keepaliveWindow = 0xfffd

// keepalive is a packet of an outer connection that the agent sends. Its timestamps have a check value and the stage.
type keepalive struct {
	src, dst netip.AddrPort
	card     uint32
	seq, ack uint32
	secret   uint32
	stage    plaintcp.Stage
	reset    bool
}

// frame returns the packet as shoal_plain_exit takes it.
func (k keepalive) frame() []byte {
	const (
		ack, rst  = 0x10, 0x04
		hops      = 64
		dontSplit = 0x40
	)
	be := binary.BigEndian
	tcp := make([]byte, 32)
	be.PutUint16(tcp, k.src.Port())
	be.PutUint16(tcp[2:], k.dst.Port())
	be.PutUint32(tcp[4:], k.seq)
	be.PutUint32(tcp[8:], k.ack)
	if tcp[12], tcp[13] = byte(len(tcp)/4<<4), ack; k.reset {
		tcp[13] |= rst
	}
	be.PutUint16(tcp[14:], keepaliveWindow)
	copy(tcp[20:], []byte{1, 1, 8, 10}) // NOP, NOP, timestamps
	be.PutUint32(tcp[24:], k.seq^k.ack^k.secret)
	be.PutUint32(tcp[28:], uint32(k.stage))
	addrs := slices.Concat(k.src.Addr().AsSlice(), k.dst.Addr().AsSlice())
	be.PutUint16(tcp[16:], nl.TCPChecksum(addrs, tcp))

	macs := binary.NativeEndian.AppendUint32(make([]byte, 8), k.card)
	if k.src.Addr().Is6() {
		return slices.Concat(be.AppendUint16(macs, unix.ETH_P_IPV6), []byte{6 << 4, 0, 0, 0, 0, byte(len(tcp)), unix.IPPROTO_TCP, hops}, addrs, tcp)
	}
	ip := slices.Concat([]byte{4<<4 | 5, 0, 0, byte(20 + len(tcp)), 0, 0, dontSplit, 0, hops, unix.IPPROTO_TCP, 0, 0}, addrs)
	be.PutUint16(ip[10:], nl.Checksum(ip))
	return slices.Concat(be.AppendUint16(macs, unix.ETH_P_IP), ip, tcp)
}
