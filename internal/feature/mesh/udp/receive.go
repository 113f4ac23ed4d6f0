package udp

import (
	"encoding/binary"
	"net/netip"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/shed"
)

const (
	inboxSize = 1 << 16 // bytes
	// slotSize is more than the mesh's longest packet.
	slotSize = 2048
)

// mmsghdr is that of recvmmsg(2).
type mmsghdr struct {
	unix.Msghdr
	length uint32
}

// slot has room for one message: a packet, or several that the kernel has joined.
type slot struct {
	oob  [16]uint64 // aligned for the headers
	from unix.RawSockaddrInet6
	iov  unix.Iovec
	data []byte
}

// inbox has the messages of one system call.
type inbox struct {
	headers     []mmsghdr
	slots       []slot
	next, count int
}

func newInbox(gro bool) inbox {
	size, buf := slotSize, make([]byte, inboxSize)
	if gro {
		size = inboxSize
	}
	in := inbox{headers: make([]mmsghdr, inboxSize/size), slots: make([]slot, inboxSize/size)}
	for i := range in.slots {
		s, h := &in.slots[i], &in.headers[i]
		s.data = buf[i*size:][:size:size]
		s.iov.Base = &s.data[0]
		s.iov.SetLen(size)
		h.Name, h.Control, h.Iov = (*byte)(unsafe.Pointer(&s.from)), (*byte)(unsafe.Pointer(&s.oob)), &s.iov
		h.SetIovlen(1)
		in.renew(i)
	}
	return in
}

// renew restores the lengths that the kernel has overwritten.
func (in *inbox) renew(i int) {
	in.headers[i].Namelen = unix.SizeofSockaddrInet6
	in.headers[i].SetControllen(int(unsafe.Sizeof(in.slots[i].oob)))
}

// fill takes the messages that have arrived. It doesn't wait.
func (in *inbox) fill(fd uintptr) unix.Errno {
	n, _, errno := unix.Syscall6(unix.SYS_RECVMMSG, fd, uintptr(unsafe.Pointer(&in.headers[0])), uintptr(len(in.headers)), 0, 0, 0)
	if errno == 0 {
		in.next, in.count = 0, int(n)
	}
	return errno
}

// Next returns the next packet, which is valid until the next call. Without wait it returns nil if none has arrived.
// It skips the packets of floods while the caller is far behind.
func (s *Socket) Next(wait bool) ([]byte, Flow, error) {
	for {
		packet, flow, err := s.next(wait)
		if packet == nil || s.shed.Admit(shed.Flow{From: flow.Remote, To: flow.Local, Size: len(packet)}) {
			return packet, flow, err
		}
	}
}

// Overloaded reports whether Next has lately skipped packets. It may be called from any goroutine.
func (s *Socket) Overloaded() bool { return s.shed.Overloaded(time.Now()) }

func (s *Socket) waiting() (bytes int) {
	_ = s.raw.Control(func(fd uintptr) { bytes = shed.Waiting(fd) }) // fails if the socket is closed
	return bytes
}

func (s *Socket) next(wait bool) ([]byte, Flow, error) {
	for len(s.rest) == 0 {
		if s.in.next < s.in.count {
			s.take()
			continue
		}
		err := s.raw.Read(func(fd uintptr) bool { return s.in.fill(fd) != unix.EAGAIN || !wait })
		if err != nil || !wait && s.in.next == s.in.count {
			return nil, Flow{}, err
		}
		s.shed.Look(time.Now())
	}
	packet := s.rest[:min(s.size, len(s.rest))]
	s.rest = s.rest[len(packet):]
	return packet, s.from, nil
}

// Buffered reports whether Next has a packet that needs no system call.
func (s *Socket) Buffered() bool { return len(s.rest) > 0 || s.in.next < s.in.count }

// take makes the inbox's next message the current one, unless it was too long for its slot.
func (s *Socket) take() {
	h, m := &s.in.headers[s.in.next], &s.in.slots[s.in.next]
	if h.Flags&unix.MSG_TRUNC == 0 {
		s.rest, s.size, s.from = m.data[:h.length], int(h.length), Flow{Remote: m.sender()}
		s.readControl(unsafe.Slice(h.Control, h.Controllen))
	}
	s.in.renew(s.in.next)
	s.in.next++
}

func (m *slot) sender() netip.AddrPort {
	port := binary.BigEndian.Uint16((*[2]byte)(unsafe.Pointer(&m.from.Port))[:])
	if m.from.Family == unix.AF_INET {
		return netip.AddrPortFrom(netip.AddrFrom4((*unix.RawSockaddrInet4)(unsafe.Pointer(&m.from)).Addr), port)
	}
	return netip.AddrPortFrom(netip.AddrFrom16(m.from.Addr), port)
}

func (s *Socket) readControl(oob []byte) {
	for len(oob) >= unix.SizeofCmsghdr {
		h, data, rest, err := unix.ParseOneSocketControlMessage(oob)
		switch oob = rest; {
		case err != nil:
			return
		case h.Level == unix.IPPROTO_IP && h.Type == unix.IP_PKTINFO && len(data) >= unix.SizeofInet4Pktinfo:
			s.from.Local = netip.AddrFrom4([4]byte(data[8:12]))
		case h.Level == unix.IPPROTO_IPV6 && h.Type == unix.IPV6_PKTINFO && len(data) >= unix.SizeofInet6Pktinfo:
			s.from.Local = netip.AddrFrom16([16]byte(data[:16]))
		case h.Level == unix.IPPROTO_UDP && h.Type == unix.UDP_GRO && len(data) >= 4:
			s.size = max(int(binary.NativeEndian.Uint32(data)), 1)
		}
	}
}
