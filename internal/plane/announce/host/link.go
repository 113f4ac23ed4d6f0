package host

import (
	"errors"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/mdlayher/packet"
	"golang.org/x/net/bpf"
	"golang.org/x/net/ipv6"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/announce"
)

// sendTime bounds the wait for a device whose queue is full.
const sendTime = 10 * time.Millisecond

// link has a packet socket for each EtherType. One socket for all types would get a copy of every packet.
type link struct {
	conns   map[uint16]*packet.Conn
	readers sync.WaitGroup
}

// Open implements announce.Kernel.
func (Kernel) Open(d announce.Device, heard func(announce.Frame)) (announce.Link, error) {
	l := &link{conns: map[uint16]*packet.Conn{}}
	device := &net.Interface{Index: d.Index, Name: d.Name, HardwareAddr: d.MAC}
	for _, kind := range []uint16{announce.EtherARP, announce.EtherIPv6, reserved.EtherElection} {
		program, err := bpf.Assemble(filter(kind))
		var c *packet.Conn
		if err == nil {
			c, err = packet.Listen(device, packet.Datagram, int(kind), &packet.Config{Filter: program})
		}
		if err != nil {
			l.Close()
			return nil, fmt.Errorf("can't open a packet socket on %s: %w", d.Name, err)
		}
		l.conns[kind] = c
		l.readers.Go(func() { read(c, kind, heard) })
	}
	return l, nil
}

// maxFrame is the longest payload that a link reads.
const maxFrame = 1500

// filter returns the program of a socket. It drops the frames of the device's VLANs, which count as those of other
// hosts, and all of IPv6 but neighbour discovery.
func filter(kind uint16) []bpf.Instruction {
	var program []bpf.Instruction
	require := func(load bpf.Instruction, test bpf.JumpTest, value uint32) {
		program = append(program, load, bpf.JumpIf{Cond: test, Val: value, SkipTrue: 1}, bpf.RetConstant{})
	}
	if kind == announce.EtherIPv6 {
		icmpType := bpf.LoadAbsolute{Off: ipv6.HeaderLen, Size: 1}
		require(bpf.LoadAbsolute{Off: announce.OffsetNextHeader, Size: 1}, bpf.JumpEqual, announce.NextHeaderICMP)
		require(icmpType, bpf.JumpGreaterOrEqual, uint32(ipv6.ICMPTypeNeighborSolicitation))
		require(icmpType, bpf.JumpLessOrEqual, uint32(ipv6.ICMPTypeNeighborAdvertisement))
	}
	require(bpf.LoadExtension{Num: bpf.ExtType}, bpf.JumpLessThan, unix.PACKET_OTHERHOST)
	return append(program, bpf.RetConstant{Val: maxFrame})
}

// read passes on frames until the socket is closed.
func read(c *packet.Conn, kind uint16, heard func(announce.Frame)) {
	b := make([]byte, maxFrame)
	for {
		n, from, err := c.ReadFrom(b)
		if errors.Is(err, unix.ENETDOWN) {
			continue // reported once; the socket works again when the device is up
		} else if err != nil {
			return
		}
		if sender, ok := from.(*packet.Addr); ok && sender != nil {
			heard(announce.Frame{Type: kind, Peer: sender.HardwareAddr, Payload: b[:n]})
		}
	}
}

// Send implements announce.Link.
func (l *link) Send(f announce.Frame) error {
	c := l.conns[f.Type]
	if err := c.SetWriteDeadline(time.Now().Add(sendTime)); err != nil {
		return err
	}
	_, err := c.WriteTo(f.Payload, &packet.Addr{HardwareAddr: f.Peer})
	return err
}

// Close implements announce.Link.
func (l *link) Close() {
	for _, c := range l.conns {
		l.readers.Go(func() { c.Close() }) // each takes some milliseconds
	}
	l.readers.Wait()
}
