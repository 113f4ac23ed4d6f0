package nft

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// promptPauses are the waits before the rounds of prompts. The first round may come before the clients have heard
// of the new holder, and Linux answers such a segment once in half a second.
var promptPauses = []time.Duration{0, 600 * time.Millisecond, 1400 * time.Millisecond, 4 * time.Second}

// promptBurst prompts are sent in a millisecond, so that the answers don't overflow the new holder's queue.
const promptBurst = 50

// parseWitnessed reads a key of setWitnessed: a client's connection, and the number of the node that has it.
func (f fam) parseWitnessed(k []byte) (c nft.Tuple, node int, ok bool) {
	n := int(f.addr().Bytes)
	if len(k) < 2*n+14 {
		return c, 0, false
	}
	c.Src = netip.AddrPortFrom(addrOf(k[:n]), binary.BigEndian.Uint16(k[2*n:]))
	c.Dst = netip.AddrPortFrom(addrOf(k[n:2*n]), binary.BigEndian.Uint16(k[2*n+4:]))
	node, ok = nodeOf(k[2*n+8:][:6])
	return c, node, ok
}

// promptOrphans has the clients of the nodes that have lost an address send a segment, which the new holder
// answers with a reset. A client that only waits would otherwise never notice.
func (d *Dataplane) promptOrphans(o ingress.Floating) error {
	f := famOf(o)
	all, err := f.elems(d.table, setWitnessed)
	if err != nil {
		return err
	}
	var orphans []nft.Tuple
	var gone []elem
	keepers := ingress.Numbers(o.Keepers)
	for _, e := range all {
		if c, node, ok := f.parseWitnessed(e.key); ok && c.Dst.Addr() == o.Addr && !slices.Contains(keepers, node) {
			orphans, gone = append(orphans, c), append(gone, e)
		}
	}
	if orphans == nil {
		return nil
	}
	fd, err := unix.Socket(f.af(), unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, unix.IPPROTO_RAW)
	if err != nil {
		return fmt.Errorf("open a raw socket to reset the clients of %s: %w", o.Addr, err)
	}
	d.log.Info("resetting connections of a floating address's former holder", "address", o.Addr, "connections", len(orphans))
	if d.prompting == nil {
		d.prompting, d.endPrompts = context.WithCancel(context.Background())
	}
	ctx := d.prompting
	d.prompts.Go(func() {
		defer unix.Close(fd)
		prompt(ctx, fd, orphans)
	})
	for es := range slices.Chunk(gone, batch) {
		err = errors.Join(err, f.remove(d.table, es...))
	}
	return err
}

// prompt sends each connection's client an ACK that is out of its window. The client answers with the numbers that
// it expects (RFC 9293, section 3.10.7.4), and a connection that is alive goes on.
func prompt(ctx context.Context, fd int, conns []nft.Tuple) {
	for _, pause := range promptPauses {
		for burst := range slices.Chunk(conns, promptBurst) {
			if !sleep.For(ctx, pause) {
				return
			}
			pause = time.Millisecond
			for _, c := range burst {
				to := unix.Sockaddr(&unix.SockaddrInet6{Addr: c.Src.Addr().As16()})
				if c.Src.Addr().Is4() {
					to = &unix.SockaddrInet4{Addr: c.Src.Addr().As4()}
				}
				_ = unix.Sendto(fd, promptPacket(c.Dst, c.Src), 0, to) // a client without a route can't be helped
			}
		}
	}
}

// promptPacket returns an IP packet with an empty ACK whose numbers are zero.
func promptPacket(from, to netip.AddrPort) []byte {
	const tcpHdr, hops = 20, 64
	tcp := make([]byte, tcpHdr)
	binary.BigEndian.PutUint16(tcp, from.Port())
	binary.BigEndian.PutUint16(tcp[2:], to.Port())
	tcp[tcpFlags-1], tcp[tcpFlags] = tcpHdr/4<<4, tcpACK
	addrs := append(from.Addr().AsSlice(), to.Addr().AsSlice()...)
	binary.BigEndian.PutUint16(tcp[tcpCsum:], nl.TCPChecksum(addrs, tcp))
	if to.Addr().Is6() {
		return slices.Concat([]byte{0x60, 0, 0, 0, 0, tcpHdr, unix.IPPROTO_TCP, hops}, addrs, tcp)
	}
	// The kernel fills in the ID and the header's checksum.
	return slices.Concat([]byte{0x45, 0, 0, ipHdr + tcpHdr, 0, 0, 0, 0, hops, unix.IPPROTO_TCP, 0, 0}, addrs, tcp)
}

const (
	tcpCsum = 16 // where the TCP header has its checksum (RFC 9293)
	ipHdr   = 20 // without options
)
