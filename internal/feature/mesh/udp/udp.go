// Package udp has the mesh's UDP sockets. They pass many packets in one system call (UDP_SEGMENT, UDP_GRO, recvmmsg),
// never fragment, and know the local address of each packet.
package udp

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/shed"
)

const (
	bufferSize = 7 << 20 // bytes in each direction, as wireguard-go has
	// MaxBatch is the kernel's limit of one call, in bytes.
	MaxBatch = 65000
	// MaxSegments is its limit in packets.
	MaxSegments = 64

	knockTTL = 2
	// oneRouter is a timestamp option of IPv4 without room, whose overflow count is 14 of 15. Each receiver adds one, and
	// drops the packet if it can't (RFC 791). The TTL wouldn't stop a second router that is itself the destination.
	oneRouter = "\x44\x04\x05\xe0"
)

// Flow is the two ends of packets.
type Flow struct {
	Remote netip.AddrPort
	Local  netip.Addr // invalid: the route's
}

// Socket is one of an IP version. Only one goroutine may call Next.
type Socket struct {
	conn  *net.UDPConn
	raw   syscall.RawConn
	v6    bool
	noGSO atomic.Bool
	shed  *shed.Shedder

	in   inbox
	rest []byte // of the current message's packets
	size int    // of each of those
	from Flow
}

// Listen opens a socket on all addresses of an IP version. With gro, the kernel may join the packets of a flow.
func Listen(port uint16, v6, gro bool) (*Socket, error) {
	network, level := "udp4", unix.IPPROTO_IP
	options := map[int]int{unix.IP_PKTINFO: 1, unix.IP_MTU_DISCOVER: unix.IP_PMTUDISC_PROBE}
	if v6 {
		network, level = "udp6", unix.IPPROTO_IPV6
		options = map[int]int{unix.IPV6_RECVPKTINFO: 1, unix.IPV6_MTU_DISCOVER: unix.IPV6_PMTUDISC_PROBE, unix.IPV6_DONTFRAG: 1}
	}
	conn, err := net.ListenUDP(network, &net.UDPAddr{Port: int(port)})
	if err != nil {
		return nil, err
	}
	s := &Socket{conn: conn, v6: v6, in: newInbox(gro)}
	s.shed = shed.New(s.waiting)
	var failed error
	if s.raw, err = conn.SyscallConn(); err == nil {
		err = s.raw.Control(func(fd uintptr) {
			for option, value := range options {
				failed = errors.Join(failed, unix.SetsockoptInt(int(fd), level, option, value))
			}
			// The rest only adds speed.
			for _, option := range []int{unix.SO_RCVBUF, unix.SO_SNDBUF, unix.SO_RCVBUFFORCE, unix.SO_SNDBUFFORCE} {
				_ = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, option, bufferSize)
			}
			if gro {
				_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_UDP, unix.UDP_GRO, 1)
			}
		})
	}
	if err = errors.Join(err, failed); err != nil {
		return nil, errors.Join(fmt.Errorf("set the options of UDP port %d: %w", port, err), conn.Close())
	}
	return s, nil
}

// Close ends a waiting Next with net.ErrClosed.
func (s *Socket) Close() error { return s.conn.Close() }

// Send sends packets of one size, of which the last may be shorter. Packets that the kernel refuses are lost, like
// those that the network drops.
func (s *Socket) Send(to Flow, packets []byte, size int) {
	if len(packets) > size && !s.noGSO.Load() {
		err := s.send(to, packets, size, false)
		if errors.Is(err, unix.EIO) { // the device can't compute checksums
			s.noGSO.Store(true)
		} else if !errors.Is(err, unix.EINVAL) && !errors.Is(err, unix.EMSGSIZE) {
			return
		}
	}
	for ; len(packets) > 0; packets = packets[min(size, len(packets)):] {
		_ = s.send(to, packets[:min(size, len(packets))], size, false)
	}
}

// Knock sends a packet that passes one router, and that the next drops.
func (s *Socket) Knock(to netip.AddrPort, packet []byte) {
	_ = s.send(Flow{Remote: to}, packet, len(packet), true) // it is lost then
}

func (s *Socket) send(to Flow, packets []byte, size int, knock bool) (failed error) {
	var room [16]uint64 // aligned for the headers
	oob := unsafe.Slice((*byte)(unsafe.Pointer(&room)), unsafe.Sizeof(room))[:0]
	var sa unix.Sockaddr
	level, ttlOption := unix.IPPROTO_IP, unix.IP_TTL
	if s.v6 {
		level, ttlOption = unix.IPPROTO_IPV6, unix.IPV6_HOPLIMIT
		sa = &unix.SockaddrInet6{Addr: to.Remote.Addr().As16(), Port: int(to.Remote.Port())}
	} else {
		sa = &unix.SockaddrInet4{Addr: to.Remote.Addr().As4(), Port: int(to.Remote.Port())}
	}
	var data []byte
	switch {
	case to.Local.Is6() && s.v6:
		oob, data = appendControl(oob, level, unix.IPV6_PKTINFO, unix.SizeofInet6Pktinfo)
		*(*[16]byte)(data) = to.Local.As16()
	case to.Local.Is4() && !s.v6:
		oob, data = appendControl(oob, level, unix.IP_PKTINFO, unix.SizeofInet4Pktinfo)
		*(*[4]byte)(data[4:]) = to.Local.As4()
	}
	if knock {
		oob, data = appendControl(oob, level, ttlOption, 4)
		binary.NativeEndian.PutUint32(data, knockTTL)
	}
	if knock && !s.v6 {
		oob, data = appendControl(oob, level, unix.IP_RETOPTS, len(oneRouter))
		copy(data, oneRouter)
	}
	if len(packets) > size {
		oob, data = appendControl(oob, unix.IPPROTO_UDP, unix.UDP_SEGMENT, 2)
		binary.NativeEndian.PutUint16(data, uint16(size))
	}
	err := s.raw.Control(func(fd uintptr) { failed = unix.Sendmsg(int(fd), packets, oob, sa, 0) })
	return errors.Join(err, failed)
}

// appendControl adds a control message (cmsg(3)), and returns its data to fill in.
func appendControl(oob []byte, level, kind, size int) (all, data []byte) {
	all = oob[:len(oob)+unix.CmsgSpace(size)]
	h := (*unix.Cmsghdr)(unsafe.Pointer(&all[len(oob)]))
	h.Level, h.Type = int32(level), int32(kind)
	h.SetLen(unix.CmsgLen(size))
	return all, all[len(oob)+unix.CmsgLen(0):][:size]
}
