package host

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"syscall"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/esp"
)

// conn is a raw socket, because VXLAN has the port. It gets its packets after the host's firewall. Only probes go to
// its address, so the kernel copies no other packets for it.
type conn struct {
	*net.IPConn
	device int
	port   uint16
	buf    []byte
}

// Listen implements esp.Kernel.
func (k *Kernel) Listen(device int, at netip.AddrPort) (esp.Conn, error) {
	cfg := net.ListenConfig{Control: func(_, _ string, raw syscall.RawConn) error {
		var err error
		failed := raw.Control(func(fd uintptr) {
			s := int(fd) //nolint:gosec // a descriptor is small
			err = errors.Join(unix.SetsockoptInt(s, unix.SOL_SOCKET, unix.SO_BINDTOIFINDEX, device),
				unix.SetsockoptInt(s, unix.SOL_IP, unix.IP_MTU_DISCOVER, unix.IP_PMTUDISC_DO))
		})
		return errors.Join(err, failed)
	}}
	c, err := cfg.ListenPacket(context.Background(), "ip4:udp", at.Addr().String())
	if err != nil {
		return nil, fmt.Errorf("open a socket for ESP's probes: %w", err)
	}
	ip, _ := c.(*net.IPConn)
	return &conn{IPConn: ip, device: device, port: at.Port(), buf: make([]byte, 256)}, nil
}

// headers returns those of UDP and VXLAN. ESP has the checksum.
func (c *conn) headers(payload int) []byte {
	b := binary.BigEndian.AppendUint16(nil, c.port)
	b = binary.BigEndian.AppendUint16(b, c.port)
	b = binary.BigEndian.AppendUint16(b, uint16(16+payload)) //nolint:gosec // it fits into a packet
	return binary.BigEndian.AppendUint32(append(b, 0, 0, 8, 0, 0, 0), reserved.VNIESP<<8)
}

// Send implements esp.Conn. It doesn't wait for room in the socket.
func (c *conn) Send(from, to netip.Addr, payload []byte) error {
	raw, err := c.SyscallConn()
	if err != nil {
		return err
	}
	source := unix.PktInfo4(&unix.Inet4Pktinfo{Ifindex: int32(c.device), Spec_dst: from.As4()}) //nolint:gosec // an index has 31 bits
	packet := append(c.headers(len(payload)), payload...)
	failed := raw.Control(func(fd uintptr) {
		err = unix.Sendmsg(int(fd), packet, source, &unix.SockaddrInet4{Addr: to.As4()}, 0) //nolint:gosec // a descriptor is small
	})
	return errors.Join(err, failed)
}

// Receive implements esp.Conn. It returns only the start of a long payload.
func (c *conn) Receive() (netip.Addr, []byte, error) {
	want := c.headers(0)
	for {
		n, from, err := c.ReadFromIP(c.buf)
		if errors.Is(err, net.ErrClosed) {
			return netip.Addr{}, nil, err
		}
		if err != nil || n < len(want) { // an ICMP error concerns one probe
			continue
		}
		if bytes.Equal(c.buf[:4], want[:4]) && bytes.Equal(c.buf[8:len(want)], want[8:]) {
			return addrOf(from.IP), c.buf[len(want):n], nil
		}
	}
}
