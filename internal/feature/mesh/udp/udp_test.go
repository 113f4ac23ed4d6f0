package udp

import (
	"bytes"
	"net"
	"net/netip"
	"testing"
	"time"
)

// TestBatches: the packets of a batch arrive one by one, in order, and with both ends' addresses.
func TestBatches(t *testing.T) {
	for _, host := range []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()} {
		for _, gro := range []bool{false, true} {
			open := func() (*Socket, netip.AddrPort) {
				s, err := Listen(0, host.Is6(), gro)
				if err != nil {
					t.Fatal(err)
				}
				t.Cleanup(func() { _ = s.Close() })
				_ = s.conn.SetReadDeadline(time.Now().Add(time.Minute))
				return s, netip.AddrPortFrom(host, s.conn.LocalAddr().(*net.UDPAddr).AddrPort().Port())
			}
			sender, from := open()
			receiver, to := open()
			if packet, _, err := receiver.Next(false); packet != nil || err != nil {
				t.Fatalf("an empty socket has %v, %v", packet, err)
			}
			const size, count = 1000, 50
			var sent []byte
			for i := range count {
				sent = append(sent, bytes.Repeat([]byte{byte(i)}, size)...)
			}
			sent = sent[:len(sent)-1]
			if !gro { // no packet of the mesh is that long
				sender.Send(Flow{Remote: to}, sent[:slotSize+1], slotSize+1)
			}
			sender.Send(Flow{Remote: to}, sent, size)
			for i := range count {
				packet, flow, err := receiver.Next(true)
				if want := sent[i*size : min((i+1)*size, len(sent))]; err != nil || !bytes.Equal(packet, want) || flow != (Flow{from, host}) {
					t.Fatalf("%s, gro %v: packet %d has %d bytes and the flow %v: %v", host, gro, i, len(packet), flow, err)
				}
			}
			if receiver.Buffered() {
				t.Errorf("%s, gro %v: more packets arrived than were sent", host, gro)
			}
		}
	}
}
