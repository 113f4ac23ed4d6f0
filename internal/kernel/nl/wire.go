package nl

import (
	"encoding/binary"
	"slices"

	"golang.org/x/sys/unix"
)

// NetworkOrder converts between this machine's order of bytes and the network's.
func NetworkOrder(n uint16) uint16 {
	return binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, n))
}

// Checksum is that of RFC 1071, for an even number of bytes.
func Checksum(b []byte) uint16 {
	var sum uint32
	for pair := range slices.Chunk(b, 2) {
		sum += uint32(binary.BigEndian.Uint16(pair))
	}
	sum = sum&0xffff + sum>>16
	return ^uint16(sum + sum>>16)
}

// TCPChecksum is that of a TCP packet. addrs has the source's address, and then the destination's.
func TCPChecksum(addrs, packet []byte) uint16 {
	n := len(packet)
	return Checksum(slices.Concat(addrs, []byte{0, unix.IPPROTO_TCP, byte(n >> 8), byte(n)}, packet, make([]byte, n%2)))
}
