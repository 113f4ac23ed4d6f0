package process

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/mesh"
)

func listen(t *testing.T) *net.TCPListener {
	t.Helper()
	ln, err := net.ListenTCP("tcp4", &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { ln.Close() })
	return ln
}

// accept gives a carrier the next connection, as its agent does.
func accept(t *testing.T, ln *net.TCPListener, c *carrier) {
	t.Helper()
	_ = ln.SetDeadline(time.Now().Add(patience))
	conn, err := ln.AcceptTCP()
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	f, err := conn.File()
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	c.links.take(f)
}

// dialer is a carrier that reaches each address at a listener.
type dialer struct {
	*carrier
	to netip.AddrPort
}

func (d dialer) Dial(ctx context.Context, _ netip.AddrPort) (mesh.Link, error) {
	return d.carrier.Dial(ctx, d.to)
}

// TestNodesWithoutUDPTalkByALink: the link greets, carries the engines' notes and WireGuard's packets in both
// directions, and stops counting as a stranger's.
func TestNodesWithoutUDPTalkByALink(t *testing.T) {
	ln := listen(t)
	a, atA := newCarrier(1)
	relay, atRelay := newCarrier(2)
	a.engine = mesh.New(a.self, mesh.MaxMTU, dialer{a, ln.Addr().(*net.TCPAddr).AddrPort()})
	// The carriers have no UDP sockets, so nothing is sent to this address.
	a.setNodes([]mesh.Node{{Number: 2, Key: keyOf(2).Public(), Relay: true, Endpoints: []netip.AddrPort{netip.MustParseAddrPort("192.0.2.2:2377")}}})
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	for _, c := range []*carrier{a, relay} {
		wg.Go(func() { c.engine.Run(ctx) })
		defer c.setNodes(nil) // closes its links
	}
	defer wg.Wait()
	defer cancel()
	accept(t, ln, relay)
	for _, x := range []struct {
		from *carrier
		to   int
		got  chan []byte
	}{{a, 2, atRelay.packets}, {relay, 1, atA.packets}} {
		packet := append([]byte{4}, bytes.Repeat([]byte{byte(x.to)}, mesh.MaxMTU)...)
		x.from.engine.Send(x.from, x.to, packet)
		select {
		case got := <-x.got:
			if !bytes.Equal(got, packet) {
				t.Errorf("node %d got %d other bytes", x.to, len(got))
			}
		case <-time.After(patience):
			t.Fatalf("node %d got nothing: %+v", x.to, x.from.report())
		}
	}
	if n := relay.links.strangers.Load(); n != 0 {
		t.Errorf("%d links count as those of strangers", n)
	}
}

func TestTooManyStrangersAreClosed(t *testing.T) {
	ln := listen(t)
	c, _ := newCarrier(1)
	c.links.strangers.Store(maxStrangers)
	conn, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	accept(t, ln, c)
	if n := c.links.strangers.Load(); n != maxStrangers {
		t.Errorf("there are %d strangers", n)
	}
	_ = conn.SetReadDeadline(time.Now().Add(patience))
	if _, err := conn.Read(make([]byte, 1)); !errors.Is(err, io.EOF) {
		t.Errorf("the link isn't closed: %v", err)
	}
}

func TestAFullQueueTakesOnlyShortPackets(t *testing.T) {
	for _, x := range []struct {
		queued, size int
		want         bool
	}{{linkQueue - 1, 1400, true}, {linkQueue, shortPacket, false}, {linkQueue, shortPacket - 1, true}, {2*linkQueue - 1, 255, true}, {2 * linkQueue, 40, false}} {
		l := &link{ready: make(chan struct{}, 1), queue: make([]byte, x.queued), backlog: backlog{limit: backlogFirst}}
		packet := bytes.Repeat([]byte{7}, x.size)
		l.send(packet[:8], packet[8:])
		var want []byte
		if x.want {
			want = append(binary.BigEndian.AppendUint16(nil, uint16(x.size)), packet...)
		}
		if !slices.Equal(l.queue[x.queued:], want) {
			t.Errorf("a packet of %d bytes adds %d to a queue of %d, want %d", x.size, len(l.queue)-x.queued, x.queued, len(want))
		}
	}
}
