package tc

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/policy"
	policynft "github.com/shoalnet/shoal/internal/plane/policy/nft"
)

// buildRuled returns a busy cluster with both versions of IP, in which only a may connect to b.
func buildRuled(t *testing.T, lacks Lacks) *cluster {
	c := buildBusyLacking(t, lacks)
	c.addIPv6()
	c.policed = true
	c.settle()
	c.allow(0, true)
	c.allow(1, true)
	return c
}

// allow writes a node's rules. Nobody may connect to a. To b, a may or may not.
func (c *cluster) allow(node int, may bool) {
	c.Helper()
	toA, toB := policy.List{Way: policy.To, ID: "a"}, policy.List{Way: policy.To, ID: "b"}
	n := policy.Network{ID: "app", Netns: fmt.Sprint(c.prefix, "net", node+1), Policed: true,
		Subnets: []netip.Prefix{netip.MustParsePrefix("10.77.0.0/24"), netip.MustParsePrefix("fd77::/64")},
		Lists:   map[policy.List]string{toA: "", toB: "service=a"}, Entries: map[policy.Entry]bool{{List: policy.List{ID: "a"}}: true}}
	for _, pair := range [][2]string{{addrA, addrB}, {addrA6, addrB6}} {
		a, b := netip.MustParseAddr(pair[0]), netip.MustParseAddr(pair[1])
		n.Entries[policy.Entry{List: toA, Addr: a}], n.Entries[policy.Entry{List: toB, Addr: b}] = true, true
		if may {
			n.Entries[policy.Entry{List: policy.List{ID: "a"}, Addr: a}] = true
		}
	}
	err := c.nodes[node].ChangeRules(n.Netns, func() error {
		return policynft.New(policynft.Config{}).Apply(c.Context(), policy.Op{Verb: policy.Put, Network: n})
	})
	if err != nil {
		c.Fatal(err)
	}
}

// refused checks that a client's next packet ends its connection, and doesn't arrive.
func (c *cluster) refused(client, server net.Conn) {
	c.Helper()
	if _, err := client.Write([]byte("x")); errors.Is(err, syscall.ECONNRESET) {
		return // a delayed ACK was its next packet
	} else if err != nil {
		c.Fatal(err)
	}
	_ = client.SetReadDeadline(time.Now().Add(10 * time.Second))
	if _, err := client.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
		c.Errorf("the client of %s reads %v, want a refusal", client.RemoteAddr(), err)
	}
	_ = server.SetReadDeadline(time.Now().Add(time.Millisecond))
	if n, _ := server.Read(make([]byte, 1)); n > 0 {
		c.Errorf("the server gets data by %s that the rules don't allow", client.RemoteAddr())
	}
}

// listen6 listens on both versions of IP.
func (w world) listen6() (l *net.TCPListener) {
	w.Helper()
	if err := nl.Do(w.prefix+"b", func() (err error) { l, err = net.ListenTCP("tcp", &net.TCPAddr{Port: 80}); return err }); err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = l.Close() })
	return l
}

// visitAt connects to an address until a connection is a visit on a node.
func (c *cluster) visitAt(node int, to string, l *net.TCPListener) (client, server *net.TCPConn) {
	c.Helper()
	return c.callUntil(func() (_, _ *net.TCPConn, _ error) { return c.callFrom(0, to, l) },
		func(client net.Conn) bool { return c.isVisit(node, client) })
}

var bothNetworks = map[string]bool{"net1": true, "net2": true}

// TestRules: what the rules have accepted passes by them, until the next packet after they stop allowing it.
func TestRules(t *testing.T) {
	onEachKernel(t, func(t *testing.T, lacks Lacks) {
		c := buildRuled(t, lacks)
		l := c.listen6()
		for i, to := range []string{addrB, addrVIP, addrB6, addrVIP6, addrVIP, addrB, addrVIP6, addrB6} {
			node := i % 2
			client, server, err := c.callFrom(0, to, l)
			if err != nil {
				t.Fatal(err)
			}
			sender, receiver := c.flow(to)
			for range 2 {
				c.skips(bothNetworks, func() { c.talk(client, server) })
				c.skips(map[string]bool{"net1": true}, func() { c.report(sender, receiver) })
				c.allow(node, true)
				c.send(server, client, 100)
			}
			c.report(sender, receiver)
			c.talk(client, server)
			c.allow(node, false)
			c.refused(client, server)
			for range 3 { // a refused datagram gets no seal
				_, _ = sender.Write([]byte("x"))
			}
			_ = receiver.SetReadDeadline(time.Now().Add(hold))
			if n, _ := receiver.Read(make([]byte, 1)); n > 0 {
				t.Errorf("a datagram by %s arrives against the rules of node %d", to, node+1)
			}
			c.allow(node, true)
		}
	}, "6.1")
}

// TestRulesOfVisits: new rules judge open visits by their true client, and let no more begin.
func TestRulesOfVisits(t *testing.T) {
	c := buildRuled(t, Lacks{})
	l := c.listen6()
	for _, to := range []string{addrB, addrB6} {
		for node := range c.nodes {
			client, server := c.visitAt(node, to, l)
			c.allow(node, true)
			c.send(server, client, 1<<20)
			c.send(client, server, 1<<20)

			client, server = c.visitAt(node, to, l)
			c.allow(node, false)
			if _, _, err := c.callFrom(0, to, l); !errors.Is(err, syscall.ECONNREFUSED) {
				t.Errorf("a new connection to %s against the rules of node %d: %v", to, node+1, err)
			}
			c.refused(client, server)
			c.allow(node, true)
		}
	}
}

// TestFirstRules: they hold before the programs for rules are there.
func TestFirstRules(t *testing.T) {
	c, l := buildVisited(t)
	old, oldServer := c.connect(addrB)
	c.passesBy(old, oldServer, "net2")
	client, server := c.visitAt(1, addrB, l)
	c.allow(1, false)
	c.refused(old, oldServer)
	c.refused(client, server)
}

// TestAnswerOfVisitMeetsRules: an answer that is too big for its route is no connection to the client.
func TestAnswerOfVisitMeetsRules(t *testing.T) {
	c := buildRuled(t, Lacks{})
	c.sh(`ip -n @net2 route replace %s via 169.254.64.1 dev vx onlink mtu lock 1300`, addrA)
	client, server := c.visitAt(1, addrB, c.listen6())
	c.send(server, client, 100_000)
}

// TestRulesAfterKill: the next agent's rules hold at once, and spare the visits that the last agent left.
func TestRulesAfterKill(t *testing.T) {
	for name, first := range map[string]func(*cluster){
		"rules first":     func(c *cluster) { c.allow(1, true) },
		"programs first":  (*cluster).settle,
		"nothing allowed": nil,
	} {
		t.Run(name, func(t *testing.T) {
			c := buildRuled(t, Lacks{})
			l := c.listen6()
			old, oldServer := c.connect(addrB)
			c.passesBy(old, oldServer, "net2")
			client, server := c.visitAt(1, addrB6, l)
			killed := c.nodes[1]
			killed.mu.Lock()
			defer killed.mu.Unlock()
			if err := killed.attached.close(); err != nil {
				t.Fatal(err)
			}
			c.nodes[1] = New(killed.cfg)
			t.Cleanup(func() { _ = killed.Close() })
			if first == nil {
				c.allow(1, false)
				c.refused(old, oldServer)
				c.refused(client, server)
				return
			}
			first(c)
			c.settle()
			c.send(server, client, 1<<20)
			c.send(client, server, 1<<20)
		})
	}
}

// TestShortConnectionsSkipRules: the rules see few packets of many connections, over IPv4 and IPv6.
func TestShortConnectionsSkipRules(t *testing.T) {
	c := buildRuled(t, Lacks{})
	l := c.listen6()
	most := map[string]int{addrB: 1, addrB6: 1, addrVIP6: 3}
	for _, to := range []string{addrB, addrB6, addrVIP6} { // after the virtual IP, the client has no visits at its server
		const n = 200
		before := c.ruled("net1")
		for range n {
			client, server, err := c.callFrom(0, to, l)
			if err != nil {
				t.Fatal(err)
			}
			c.send(client, server, 100)
			c.send(server, client, 3000)
			c.finish(server, client)
			c.finish(client, server)
		}
		if seen := c.ruled("net1") - before; seen > most[to]*n {
			t.Errorf("the rules saw %d packets of %d connections to %s", seen, n, to)
		}
	}
	if err := errors.Join(c.nodes[0].Close(), c.nodes[1].Close()); err != nil {
		t.Fatal(err)
	}
	c.kept("-f ipv6", 0, 120)
}
