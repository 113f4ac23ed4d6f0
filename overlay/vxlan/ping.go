package vxlan

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/netip"
	"os"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// Prober asks the namespaces of spec.PathNetwork on other nodes for an echo. It is
// for one goroutine.
type Prober struct {
	fd    int
	space socketSpace
	id    uint16 // of its echoes, among those of all sockets of the namespace

	server *discarder // nil: it serves no probes of TCP
}

// socketSpace is the namespace that a socket was opened in.
type socketSpace struct {
	name     string
	dev, ino uint64
}

// entered returns the namespace of the calling thread, which has a name.
func entered(name string) (socketSpace, error) {
	var st unix.Stat_t
	err := unix.Stat("/proc/thread-self/ns/net", &st)
	return socketSpace{name, uint64(st.Dev), st.Ino}, err //nolint:unconvert // 32 bits on mips
}

// named reports whether the name still stands for that namespace.
func (ns socketSpace) named() bool {
	var st unix.Stat_t
	return unix.Stat(nl.Path(ns.name), &st) == nil && uint64(st.Dev) == ns.dev && st.Ino == ns.ino //nolint:unconvert // 32 bits on mips
}

// ErrGone: the namespace of a Prober was removed, or made anew. The Prober has to be
// closed soon: its socket would keep the old one, whose VXLAN device has the VNI.
var ErrGone = errors.New("the namespace was replaced")

// OpenProber opens a raw ICMP socket in a namespace.
func OpenProber(netns string) (*Prober, error) {
	p := &Prober{fd: -1, id: uint16(rand.Uint32())}
	err := nl.Do(netns, func() error {
		var err error
		if p.space, err = entered(netns); err != nil {
			return err
		}
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_RAW|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMP)
		if err != nil {
			return os.NewSyscallError("socket", err)
		}
		// ICMP_FILTER (linux/icmp.h): bits of the types that are not for us; 0 is
		// echo reply's.
		if err := unix.SetsockoptInt(fd, unix.SOL_RAW, 1, -2); err != nil {
			unix.Close(fd)
			return os.NewSyscallError("setsockopt", err)
		}
		p.fd = fd
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("probe of the data path in namespace %s: %w", netns, err)
	}
	return p, nil
}

// Check returns ErrGone if the namespace of the Prober is not that of its name.
func (p *Prober) Check() error {
	if !p.space.named() {
		return ErrGone
	}
	return nil
}

// Send asks a node, by its router's address, for an echo.
func (p *Prober) Send(to netip.Addr, seq uint16) error {
	if !to.Is4() {
		return fmt.Errorf("no IPv4 address: %s", to)
	}
	return os.NewSyscallError("sendto", unix.Sendto(p.fd, echo(p.id, seq, 0), unix.MSG_DONTWAIT, &unix.SockaddrInet4{Addr: to.As4()}))
}

// SendSize asks for an echo in an IPv4 packet of that size, in bytes, which is not
// fragmented on this node. The error is EMSGSIZE if the route doesn't allow that size.
func (p *Prober) SendSize(to netip.Addr, seq uint16, size int) error {
	if err := unix.SetsockoptInt(p.fd, unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO); err != nil {
		return os.NewSyscallError("setsockopt", err)
	}
	const header = 20 // of IPv4
	return os.NewSyscallError("sendto", unix.Sendto(p.fd, echo(p.id, seq, size-header), unix.MSG_DONTWAIT, &unix.SockaddrInet4{Addr: to.As4()}))
}

// Read tells of the echoes that have come since, and waits for none.
func (p *Prober) Read(echoed func(from netip.Addr, seq uint16)) error {
	b := make([]byte, 256) // the rest of a longer echo is dropped
	for {
		n, from, err := unix.Recvfrom(p.fd, b, unix.MSG_DONTWAIT)
		switch {
		case errors.Is(err, unix.EAGAIN):
			return nil
		case errors.Is(err, unix.EINTR):
			continue
		case err != nil:
			return os.NewSyscallError("recvfrom", err)
		}
		if from, ok := from.(*unix.SockaddrInet4); ok {
			if seq, ok := echoReply(b[:n], p.id); ok {
				echoed(netip.AddrFrom4(from.Addr), seq)
			}
		}
	}
}

// Close closes the sockets.
func (p *Prober) Close() error {
	if p.server != nil {
		p.server.close()
	}
	return unix.Close(p.fd)
}

// echo is an ICMP echo request (RFC 792) of at least size bytes.
func echo(id, seq uint16, size int) []byte {
	b := append([]byte{8, 0, 0, 0, byte(id >> 8), byte(id), byte(seq >> 8), byte(seq)}, "shoal path"...)
	if n := size&^1 - len(b); n > 0 { // the checksum below takes pairs
		b = append(b, make([]byte, n)...)
	}
	binary.BigEndian.PutUint16(b[2:], nl.Checksum(b))
	return b
}

// echoReply reads what a raw socket got: the IPv4 header comes first (raw(7)).
func echoReply(b []byte, id uint16) (seq uint16, ok bool) {
	if len(b) < 20 {
		return 0, false
	}
	head := int(b[0]&15) * 4
	if head < 20 || len(b) < head+8 {
		return 0, false
	}
	b = b[head:]
	if b[0] != 0 || binary.BigEndian.Uint16(b[4:]) != id {
		return 0, false
	}
	return binary.BigEndian.Uint16(b[6:]), true
}
