// Package mcast sends and receives multicast and broadcast in tasks' namespaces, for tests.
package mcast

import (
	"errors"
	"fmt"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"time"

	"golang.org/x/net/ipv4"
	"golang.org/x/net/ipv6"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// Socket is a UDP socket on a port of all addresses.
type Socket struct {
	*net.UDPConn
	to     netip.AddrPort
	device *net.Interface // nil: the kernel selects it
	mtu    int            // of that device, or the least of the namespace's devices
}

// Datagram is what a Socket has received.
type Datagram struct {
	Text string
	From netip.AddrPort
	TTL  int
}

// Open returns a Socket that sends to a group or broadcast address. If it listens, it also receives there. An empty
// device leaves that choice to the kernel.
func Open(netns, device string, to netip.AddrPort, listens bool) (*Socket, error) {
	s := &Socket{to: to}
	err := nl.Do(netns, func() (err error) {
		if device != "" {
			if s.device, err = net.InterfaceByName(device); err != nil {
				return err
			}
		}
		if s.mtu, err = mtuOf(s.device); err != nil {
			return err
		}
		network, local := "udp4", &net.UDPAddr{}
		if to.Addr().Is6() {
			network = "udp6"
		}
		if listens {
			local.Port = int(to.Port())
		}
		if s.UDPConn, err = net.ListenUDP(network, local); err != nil {
			return err
		}
		if err = s.configure(listens && to.Addr().IsMulticast()); err != nil {
			return errors.Join(err, s.Close())
		}
		return nil
	})
	if err != nil {
		return nil, fmt.Errorf("socket for %s in %s: %w", to, netns, err)
	}
	return s, nil
}

// mtuOf returns the MTU of a device, or for nil the least one in the current namespace.
func mtuOf(device *net.Interface) (int, error) {
	if device != nil {
		return device.MTU, nil
	}
	all, err := net.Interfaces()
	if err != nil {
		return 0, err
	}
	mtu := math.MaxInt
	for _, d := range all {
		if d.Flags&net.FlagUp != 0 {
			mtu = min(mtu, d.MTU)
		}
	}
	return mtu, nil
}

func (s *Socket) configure(join bool) error {
	var c interface {
		JoinGroup(*net.Interface, net.Addr) error
		SetMulticastInterface(*net.Interface) error
	}
	var err error
	if s.to.Addr().Is4() {
		v4 := ipv4.NewPacketConn(s.UDPConn)
		c, err = v4, v4.SetControlMessage(ipv4.FlagTTL, true)
	} else {
		v6 := ipv6.NewPacketConn(s.UDPConn)
		c, err = v6, v6.SetControlMessage(ipv6.FlagHopLimit, true)
	}
	if s.device != nil {
		err = errors.Join(err, c.SetMulticastInterface(s.device))
	}
	if join {
		err = errors.Join(err, c.JoinGroup(s.device, &net.UDPAddr{IP: s.to.Addr().AsSlice()}))
	}
	return err
}

// Send sends a text.
func (s *Socket) Send(text string) error {
	_, err := s.WriteToUDPAddrPort([]byte(text), s.to)
	return err
}

// Until returns what arrives up to and with a text. If that takes longer than wait, it returns what has come, and false.
func (s *Socket) Until(text string, wait time.Duration) (got []Datagram, found bool, err error) {
	if err := s.SetReadDeadline(time.Now().Add(wait)); err != nil {
		return nil, false, err
	}
	buf, oob := make([]byte, 1<<16), make([]byte, 128)
	for !slices.ContainsFunc(got, func(d Datagram) bool { return d.Text == text }) {
		n, oobn, _, from, err := s.ReadMsgUDPAddrPort(buf, oob)
		if errors.Is(err, os.ErrDeadlineExceeded) {
			return got, false, nil
		} else if err != nil {
			return got, false, err
		}
		var v4 ipv4.ControlMessage
		var v6 ipv6.ControlMessage
		if err := errors.Join(v4.Parse(oob[:oobn]), v6.Parse(oob[:oobn])); err != nil {
			return got, false, err
		}
		got = append(got, Datagram{string(buf[:n]), from, v4.TTL + v6.HopLimit})
	}
	return got, true, nil
}

// Reaches sends a text again and again, until a member has it. It fails after wait.
func (s *Socket) Reaches(member *Socket, text string, wait time.Duration) error {
	for end := time.Now().Add(wait); time.Now().Before(end); {
		if err := s.Send(text); err != nil {
			return err
		}
		if _, found, err := member.Until(text, 20*time.Millisecond); found || err != nil {
			return err
		}
	}
	return fmt.Errorf("nothing arrives at %s within %s", s.to, wait)
}

// Carries sends a datagram of each size until a member has it.
func (s *Socket) Carries(member *Socket, text string, wait time.Duration) error {
	for _, size := range slices.Backward(packets.Sizes) {
		n := size.At(s.mtu, s.to.Addr().Is6())
		if err := s.Reaches(member, text+strings.Repeat(".", max(0, n-len(text))), wait); err != nil {
			return fmt.Errorf("a %s datagram of %d bytes: %w", size, n, err)
		}
	}
	return nil
}
