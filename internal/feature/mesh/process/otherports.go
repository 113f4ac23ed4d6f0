package process

import (
	"net"
	"net/netip"
	"sync"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/feature/mesh/udp"
)

// side returns a function that returns the socket of the second port for an IP version, or nil if there can be none.
func (c *carrier) side(v6 bool) func() *udp.Socket {
	return sync.OnceValue(func() *udp.Socket {
		s, err := udp.Listen(0, v6, false)
		if err != nil {
			return nil
		}
		go c.receiveAtSide(s)
		return s
	})
}

// receiveAtSide passes a socket's packets on, for as long as the process runs.
func (c *carrier) receiveAtSide(s *udp.Socket) {
	out := c.newBatch()
	for {
		switch packet, flow, err := s.Next(out.count == 0); {
		case err != nil:
			return
		case packet == nil:
			out.flush()
		default:
			if inner, number := c.engine.Receive(out, packet, mesh.Place{Addr: flow.Remote, Local: flow.Local, Side: true}); inner != nil {
				c.tunnel.fromLink(out, inner, number)
			}
		}
	}
}

func (c *carrier) sendFromSide(to udp.Flow, packet []byte) {
	open := c.sides[0]
	if to.Remote.Addr().Is6() {
		open = c.sides[1]
	}
	if open != nil && open() != nil {
		open().Send(to, packet, len(packet))
	}
}

// Probe implements mesh.Machine.
func (*carrier) Probe(to netip.AddrPort, packet []byte) {
	if conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(to)); err == nil {
		_, _ = conn.Write(packet) // it is lost then
		_ = conn.Close()
	}
}

// Source implements mesh.Machine. connect(2) of a UDP socket sends nothing.
func (*carrier) Source(to netip.Addr) netip.Addr {
	conn, err := net.DialUDP("udp", nil, net.UDPAddrFromAddrPort(netip.AddrPortFrom(to, discardPort)))
	if err != nil {
		return netip.Addr{}
	}
	defer conn.Close()
	from, _ := conn.LocalAddr().(*net.UDPAddr)
	return from.AddrPort().Addr().Unmap()
}
