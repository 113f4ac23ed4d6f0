package process

import (
	"bytes"
	"context"
	"errors"
	"net"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/mesh"
	"github.com/shoalnet/shoal/internal/feature/mesh/udp"
	"github.com/shoalnet/shoal/internal/testkit/porttest"
)

// patience bounds each wait of these tests.
const patience = time.Minute

// fakeTunnel is a WireGuard that keeps what it gets.
type fakeTunnel struct {
	packets chan []byte
	nodes   []mesh.Node
	fails   error
}

func (*fakeTunnel) run(context.Context) error                 { return nil }
func (f *fakeTunnel) setNodes(nodes []mesh.Node) error        { f.nodes = nodes; return f.fails }
func (f *fakeTunnel) fromLink(_ *batch, packet []byte, _ int) { f.packets <- slices.Clone(packet) }
func (*fakeTunnel) changed()                                  {}
func (*fakeTunnel) port() uint16                              { return 0 }

func keyOf(number int) mesh.Key { return mesh.Key{1: byte(number)} }

// newCarrier returns the carrier of one of the nodes 1 and 2, without sockets and without objects in the kernel.
func newCarrier(number int) (*carrier, *fakeTunnel) {
	tunnel := &fakeTunnel{packets: make(chan []byte, 100)}
	c := &carrier{self: mesh.Self{Cluster: "c", Number: number, Key: keyOf(number)}, tunnel: tunnel}
	c.links, c.engine = newLinks(c), mesh.New(c.self, mesh.MaxMTU, c)
	c.setNodes([]mesh.Node{{Number: 1, Key: keyOf(1).Public()}, {Number: 2, Key: keyOf(2).Public()}})
	return c, tunnel
}

func TestAReportSaysWhyWireGuardLacksNodes(t *testing.T) {
	c, tunnel := newCarrier(1)
	if r := c.report(); len(tunnel.nodes) != 1 || tunnel.nodes[0].Number != 2 || r.Fault != "" || r.MTU != mesh.MaxMTU || r.Kernel {
		t.Errorf("WireGuard has the nodes %v, want only the other one; the report is %+v", tunnel.nodes, r)
	}
	tunnel.fails = errors.New("no memory")
	if c.setNodes(nil); c.report().Fault != "no memory" {
		t.Errorf("the report is %+v", c.report())
	}
	tunnel.fails = nil
	if c.setNodes(nil); c.report().Fault != "" {
		t.Errorf("the fault stays: %+v", c.report())
	}
}

// TestBatchesKeepPacketsApart: the kernel cuts a batch into packets of its first one's size, so a batch must end
// wherever that would join or cut packets, or send them elsewhere.
func TestBatchesKeepPacketsApart(t *testing.T) {
	c, _ := newCarrier(1)
	var err error
	if c.sockets[0], err = udp.Listen(uint16(porttest.Free(t)), false, false); err != nil {
		t.Fatal(err)
	}
	defer c.sockets[0].Close()
	var receivers [2]*net.UDPConn
	for i := range receivers {
		if receivers[i], err = net.ListenUDP("udp4", &net.UDPAddr{IP: net.IPv4(127, 0, 0, 1)}); err != nil {
			t.Fatal(err)
		}
		defer receivers[i].Close()
	}
	type packet struct {
		to, size int
		head     bool
	}
	full := func(count, size int) []packet { return slices.Repeat([]packet{{0, size, false}}, count) }
	for name, x := range map[string]struct {
		packets []packet
		last    int // packets in the last batch
	}{
		"equal ones":            {full(3, 100), 3},
		"a shorter one ends it": {[]packet{{0, 100, false}, {0, 50, false}}, 2},
		"one after that":        {[]packet{{0, 100, false}, {0, 50, false}, {0, 50, false}}, 1},
		"a longer one":          {[]packet{{0, 100, false}, {0, 101, false}}, 1},
		"another receiver":      {[]packet{{0, 100, false}, {1, 100, false}}, 1},
		"one with a header":     {[]packet{{0, 100, false}, {0, 100, true}, {0, 100, true}}, 2},
		"too many":              {full(udp.MaxSegments+1, 40), 1},
		"too many bytes":        {full(udp.MaxBatch/1400+1, 1400), 1},
	} {
		b := c.newBatch()
		var sent [][]byte
		for i, p := range x.packets {
			whole, head := append([]byte{4}, bytes.Repeat([]byte{byte(i)}, p.size-1)...), 0
			if p.head {
				whole[0], head = mesh.Magic, 8
			}
			b.Send(mesh.Place{Addr: receivers[p.to].LocalAddr().(*net.UDPAddr).AddrPort()}, whole[:head], whole[head:])
			sent = append(sent, whole)
		}
		if b.count != x.last {
			t.Errorf("%s: the last batch has %d packets, want %d", name, b.count, x.last)
		}
		b.flush()
		for i, p := range x.packets {
			got := make([]byte, 2000)
			_ = receivers[p.to].SetReadDeadline(time.Now().Add(patience))
			if n, err := receivers[p.to].Read(got); err != nil || !bytes.Equal(got[:n], sent[i]) {
				t.Fatalf("%s: packet %d arrives with %d bytes of %d: %v", name, i, n, p.size, err)
			}
		}
	}
	if c.socketFor(netip.AddrPort{}) != nil || c.socketFor(netip.MustParseAddrPort("[::1]:1")) != nil {
		t.Error("the socket of IPv4 is used for other addresses")
	}
}

func TestOnlyOuterDevicesAreAnnounced(t *testing.T) {
	for name, want := range map[string]bool{"eth0": false, "wlan0": false, "br0": false, "docker0": true, "br-1f2e": true, "virbr0": true, "shw0": true} {
		if isInner(name) != want {
			t.Errorf("%s leads only to containers: %t", name, !want)
		}
	}
}
