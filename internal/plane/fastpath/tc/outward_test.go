package tc

import (
	"net"
	"slices"
	"strings"
	"testing"
	"time"
)

// dialer makes one connection.
type dialer func() (client, server *net.TCPConn, err error)

// direct connects task a to l by b's own address.
func direct(c *cluster, l *net.TCPListener) dialer {
	return func() (_, _ *net.TCPConn, _ error) { return c.callFrom(0, addrB, l) }
}

// callUntil connects until a connection is a visit.
func (c *cluster) callUntil(call dialer, isVisit func(client net.Conn) bool) (client, server *net.TCPConn) {
	c.Helper()
	for start := time.Now(); time.Since(start) < 20*time.Second; {
		client, server, err := call()
		if err != nil {
			c.Fatal(err)
		}
		if isVisit(client) {
			return client, server
		}
		c.reset(client, server)
	}
	c.Fatal("no connection becomes a visit")
	return nil, nil
}

// obeys adds a rule to a network's namespace, and waits until it refuses a client that connects all the time.
func (c *cluster) obeys(netns string, call dialer) {
	c.Helper()
	c.sh(`ip netns exec @%s nft add rule ip test forward tcp dport 80 reject with tcp reset`, netns)
	for start := time.Now(); ; {
		client, server, err := call()
		if err != nil {
			if !strings.Contains(err.Error(), "refused") {
				c.Fatal(err)
			}
			return
		} else if time.Since(start) > 10*time.Second {
			c.Fatal("the client still connects")
		}
		c.reset(client, server)
	}
}

// isOutward reports whether a connection is a visit on the first node.
func (c *cluster) isOutward(client net.Conn) bool {
	port := portOf(client)
	for v := range c.nodes[0].visits.table.open {
		if v.flow.dport == [2]byte{byte(port >> 8), byte(port)} && v.state.Load()&(visitInUse|visitOutward|visitDone) == visitInUse|visitOutward {
			return true
		}
	}
	return false
}

// outward connects to b's own address until a connection is a visit on the first node.
func (c *cluster) outward(l *net.TCPListener) (client, server *net.TCPConn) {
	c.Helper()
	return c.callUntil(direct(c, l), c.isOutward)
}

// TestOutwardVisits: the client's node sees few packets of many connections, and a new rule stops them.
func TestOutwardVisits(t *testing.T) {
	c, l := buildVisited(t)
	const n = 400
	before := c.count("net1", "passed")
	for range n {
		client, server, err := c.callFrom(0, addrB, l)
		if err != nil {
			t.Fatal(err)
		}
		c.send(client, server, 100)
		c.finish(server, client)
		c.finish(client, server)
	}
	if seen := c.count("net1", "passed") - before; seen > n {
		t.Errorf("the rules saw %d packets of %d connections", seen, n)
	}
	c.spoof()
	c.reset(c.outward(l))
	c.obeys("net1", direct(c, l))
}

// TestOutwardVisitsAreHandedOver: conntrack learns that the client is on this node.
func TestOutwardVisitsAreHandedOver(t *testing.T) {
	for name, before := range map[string]func(c *cluster, entry string){
		"time passes":        func(c *cluster, entry string) { c.kept(entry, fiveDays-300, fiveDays) },
		"the fast path ends": func(*cluster, string) {},
		"the agent ends": func(c *cluster, _ string) {
			if err := c.nodes[0].Close(); err != nil {
				c.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, l := buildVisited(t)
			c.sh(`ip netns exec @net1 nft add rule ip test forward tcp sport 80 ct state new,invalid drop`)
			client, server := c.outward(l)
			before(c, entryOf(client, server))
			c.fast = false
			c.settle()
			c.send(server, client, 1<<20)
			c.finish(server, client)
			c.finish(client, server)
			c.kept(entryOf(client, server)+" --state TIME_WAIT", 1, 120)
		})
	}
}

// TestVisitsAndNAT: a client that reaches one server by its address and through NAT can use the same
// port for both.
func TestVisitsAndNAT(t *testing.T) {
	call := func(c *cluster, port uint16, to string, l *net.TCPListener) (client, server *net.TCPConn) {
		c.Helper()
		client, server, err := c.callFrom(int(port), to, l)
		if err != nil {
			c.Fatal(err)
		}
		c.send(client, server, 3000)
		c.send(server, client, 3000)
		return client, server
	}
	for name, open := range map[string]bool{"NAT during a visit": true, "NAT after a visit": false} {
		t.Run(name, func(t *testing.T) {
			c, l := buildVisited(t)
			client, server := c.outward(l)
			if !open {
				c.reset(client, server)
			}
			call(c, portOf(client), addrVIP, l)
			if open {
				c.send(server, client, 3000)
			}
			for range 50 {
				if client, _ := call(c, 0, addrB, l); c.isOutward(client) {
					t.Fatal("visits go on beside NAT")
				}
			}
		})
	}
	t.Run("a visit long after NAT", func(t *testing.T) {
		c, l := buildVisited(t)
		client, server := call(c, 0, addrVIP, l)
		welcomes := c.nodes[0].maps["welcomes"]
		for i := range welcomes.MaxEntries() { // spares the wait
			if err := welcomes.Put(i, fastWelcome{}); err != nil {
				t.Fatal(err)
			}
		}
		c.outward(l)
		call(c, portOf(client), addrB, l)
		c.send(server, client, 3000)
	})
}

// TestClosedVisitsAndNAT: a server answers some SYNs with an ACK for the closed connection that had these
// ports. That ACK belongs to the new connection.
func TestClosedVisitsAndNAT(t *testing.T) {
	c, l := buildVisited(t)
	var ports []uint16
	for range 40 {
		client, server := c.outward(l)
		c.finish(server, client)
		c.finish(client, server)
		ports = append(ports, portOf(client))
	}
	c.sh(`ip netns exec @a nft 'add table ip test; add counter ip test direct
		add chain ip test c { type filter hook input priority 0; ip saddr %s counter name direct; }'`, addrB)
	slices.Sort(ports)
	for _, port := range slices.Compact(ports) {
		if _, _, err := c.callFrom(int(port), addrVIP, l); err != nil {
			t.Fatal(err)
		}
	}
	if n := c.count("a", "direct"); n > 1 { // the last visit's last ACK may have been late
		t.Errorf("%d answers to connections to the virtual IP weren't translated", n)
	}
}
