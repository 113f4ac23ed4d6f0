package onnode

import (
	"context"
	"log/slog"
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/plaintcp"
	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/plane/dataplane"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// freeKernel has no obstacle, and can do nothing else.
type freeKernel struct{ plaintcp.Kernel }

func (freeKernel) Obstacle() string { return "" }

// middle returns the part of node 2, between the nodes 1 and 3.
func middle() (*Part, *spec.View) {
	a := &assignment.Assignment{Assignment: dataplane.Assignment{Index: 1}, PlainTCP: true}
	v := &spec.View{Self: "2", Networks: []spec.Network{{ID: "app", Driver: spec.DriverOverlay}},
		Underlay: spec.Underlay{Addr: netip.MustParseAddr("192.0.2.2"), VXLANPort: 4789}}
	for i, id := range []string{"1", "2", "3"} {
		v.Peers = append(v.Peers, spec.Peer{ID: id, Number: i + 1})
		a.Nodes = append(a.Nodes, spec.Node{ID: id})
	}
	p := New(Config{Kernel: freeKernel{}, Assignment: func() *assignment.Assignment { return a }, Log: slog.New(slog.DiscardHandler)})
	p.Follow(v)
	p.have.Links = map[string]bool{"app": true}
	return p, v
}

func busyTo(node, port int, again bool) plaintcp.Busy {
	return plaintcp.Busy{Position: plaintcp.Position{Size: 1410}, Again: again, Flow: plaintcp.Flow{
		Network: "app", Node: node, Src: netip.AddrPortFrom(netip.MustParseAddr("10.0.0.2"), uint16(port)), Dst: netip.MustParseAddrPort("10.0.0.3:80"),
	}}
}

func TestWhoGetsAnOuterConnection(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p, _ := middle()
		admitted := func(node, from, to int, again bool) (n int) {
			for port := from; port < to; port++ {
				if p.admit(t.Context(), busyTo(node, port, again)) != nil {
					n++
				}
			}
			return n
		}
		for _, c := range []struct {
			name      string
			got, want int
		}{
			{"to an unknown node", admitted(9, 0, 1, true), 0},
			{"of many new ones", admitted(1, 0, 400, false), budgetSize},
			{"of those, when they last", admitted(1, 0, 400, true), 400 - budgetSize},
			{"of more than the table holds", admitted(3, 0, 2000, true), plaintcp.MaxConns - 400},
		} {
			if c.got != c.want {
				t.Errorf("%d connections %s get an outer one, want %d", c.got, c.name, c.want)
			}
		}
	})
}

func TestPausesAfterFailures(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p, _ := middle()
		next := func() (c *flow, waited time.Duration) {
			start := time.Now()
			for c = p.admit(t.Context(), busyTo(1, 1, true)); c == nil; c = p.admit(t.Context(), busyTo(1, 1, true)) {
				time.Sleep(100 * time.Millisecond)
			}
			return c, time.Since(start)
		}
		for _, want := range []time.Duration{0, 500, 1000, 2000, 4000, 8000, 16000, 30000, 30000} {
			time.Sleep(time.Nanosecond)
			c, waited := next()
			if waited != want*time.Millisecond {
				t.Fatalf("the next attempt comes after %s, want %d ms", waited, want)
			}
			other := p.admit(t.Context(), busyTo(1, 2, true))
			time.Sleep(time.Millisecond)
			p.end(c, closed)
			p.end(other, closed)
		}
		c, _ := next()
		time.Sleep(time.Second)
		c.bytes = worthBytes
		p.end(c, nil)
		c, _ = next()
		p.end(c, lossy)
		if _, waited := next(); waited != firstPause {
			t.Errorf("after a connection that ended well, a failure causes a pause of %s", waited)
		}
	})
}

// When both nodes ask at once, the request of the lower number wins.
func TestCrossedRequests(t *testing.T) {
	for node, want := range map[int]error{1: nil, 3: crossed} {
		p, v := middle()
		b := busyTo(node, 1, true)
		own := p.admit(t.Context(), b)
		_, err := p.accept(t.Context(), request{Network: "app", Src: b.Dst, Dst: b.Src}, v.Peers[node-1])
		if err != want || (own.ctx.Err() == nil) != (want != nil) {
			t.Errorf("the request of node %d gets %v, and the own one has %v", node, err, own.ctx.Err())
		}
	}
}

func TestViewsEndConnections(t *testing.T) {
	for name, change := range map[string]func(*spec.View){
		"nothing":         func(*spec.View) {},
		"encrypted":       func(v *spec.View) { v.Networks[0].Encrypted = true },
		"all encrypted":   func(v *spec.View) { v.EncryptAll = true },
		"in the mesh":     func(v *spec.View) { v.Underlay.Addr = spec.MeshPrefix.Addr().Next() },
		"dead":            func(v *spec.View) { v.Peers[0].Liveness = spec.PeerDead },
		"unreachable":     func(v *spec.View) { v.Peers[0].Dark = true },
		"another address": func(v *spec.View) { v.Peers[0].Addr = netip.MustParseAddr("192.0.2.9") },
		"removed":         func(v *spec.View) { v.Peers = v.Peers[1:] },
	} {
		p, _ := middle()
		c := p.admit(context.Background(), busyTo(1, 1, true))
		_, v := middle()
		change(v)
		if p.Follow(v); (c.ctx.Err() == nil) != (name == "nothing") {
			t.Errorf("%s: the connection has %v", name, c.ctx.Err())
		}
		c.cancel(nil)
	}
}

// The client of a published port may lose packets on its own line.
func TestLossesBeyondTheNodes(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p, v := middle()
		v.Networks[0].Subnets = []netip.Prefix{netip.MustParsePrefix("10.0.0.0/24")}
		outside := busyTo(1, 1, true)
		outside.Dst = netip.MustParseAddrPort("198.51.100.7:40000")
		c := p.admit(t.Context(), outside)
		p.follow(c, plaintcp.Status{Src: outside.Src, Dst: outside.Dst})
		p.end(c, lossy)
		if p.admit(t.Context(), outside) != nil {
			t.Error("the connection gets another outer one without a pause")
		}
		if p.admit(t.Context(), busyTo(1, 2, true)) == nil || p.lastFailure("1") != "" {
			t.Errorf("a connection between tasks stays in the tunnel, or the path is blamed: %q", p.lastFailure("1"))
		}
	})
}

func TestAConnectionThatLostItsOuterOneGetsAnother(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p, _ := middle()
		first, next := busyTo(1, 1, true), busyTo(1, 2, true)
		c := p.admit(t.Context(), first)
		p.follow(c, plaintcp.Status{Src: first.Src, Dst: first.Dst})
		if p.admit(t.Context(), first) != nil {
			t.Error("a connection gets a second outer one")
		}
		p.follow(c, plaintcp.Status{Src: next.Src, Dst: next.Dst})
		if p.admit(t.Context(), first) == nil || c.ctx.Err() != nil {
			t.Errorf("it gets none after its own was reused, or that one ends: %v", c.ctx.Err())
		}
	})
}

func TestALossEndsTheSpares(t *testing.T) {
	bubbletest.Run(t, func(t *testing.T) {
		p, _ := middle()
		open := func(node, port int, spare bool) *flow {
			b := busyTo(node, port, true)
			c := p.admit(t.Context(), b)
			p.follow(c, plaintcp.Status{Src: b.Src, Dst: b.Dst, Spare: spare})
			return c
		}
		failing, spare, used, elsewhere := open(1, 1, false), open(1, 2, true), open(1, 3, false), open(3, 4, true)
		p.end(failing, dropped)
		if spare.ctx.Err() == nil || used.ctx.Err() != nil || elsewhere.ctx.Err() != nil {
			t.Errorf("the spare one has %v, the one in use %v, and another node's %v", spare.ctx.Err(), used.ctx.Err(), elsewhere.ctx.Err())
		}
	})
}
