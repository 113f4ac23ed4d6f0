package tc

import (
	"net"
	"testing"
	"time"
	"unsafe"
)

func TestVisitLayout(t *testing.T) {
	var ours visit6
	var theirs fastVisit
	if unsafe.Sizeof(ours) != unsafe.Sizeof(theirs) || unsafe.Offsetof(ours.flow) != unsafe.Offsetof(theirs.Flow) ||
		unsafe.Offsetof(ours.state) != unsafe.Offsetof(theirs.State) || unsafe.Offsetof(ours.src) != unsafe.Offsetof(theirs.Src) {
		t.Error("type visit differs from struct visit of bpf/visits.h")
	}
}

func buildVisited(t *testing.T) (*cluster, *net.TCPListener) {
	c := buildBusy(t)
	return c, c.listen("b")
}

// call connects task a to l by the virtual IP.
func (w world) call(l *net.TCPListener) (client, server *net.TCPConn, err error) {
	return w.dial(net.Dialer{Deadline: time.Now().Add(time.Minute)}, addrVIP, l)
}

// visit connects until a connection is a visit on the second node.
func (c *cluster) visit(l *net.TCPListener) (client, server *net.TCPConn) {
	c.Helper()
	return c.callUntil(func() (_, _ *net.TCPConn, _ error) { return c.call(l) }, func(client net.Conn) bool {
		return c.isVisit(1, client)
	})
}

// isVisit reports whether a node has an open visit with a client's port.
func (c *cluster) isVisit(node int, client net.Conn) bool {
	p := portOf(client)
	port := [2]byte{byte(p >> 8), byte(p)}
	for v := range c.nodes[node].visits.table.open {
		if node == 1 && v.flow.sport == port || node == 0 && v.flow.dport == port {
			return true
		}
	}
	return false
}

// TestVisits: the server's node sees few packets of a client's many connections, and remembers none
// for long.
func TestVisits(t *testing.T) { onEachKernel(t, testVisits, "6.1") }

func testVisits(t *testing.T, lacks Lacks) {
	c := buildBusyLacking(t, lacks)
	l := c.listen("b")
	const n = 400
	before := c.count("net2", "passed")
	for i := range n {
		client, server, err := c.call(l)
		if err != nil {
			t.Fatal(err)
		}
		c.send(client, server, 100)
		c.send(server, client, 3000)
		if i%2 == 0 {
			c.reset(client, server)
		} else {
			c.finish(server, client)
			c.finish(client, server)
		}
	}
	if seen := c.count("net2", "passed") - before; seen > n {
		t.Errorf("the rules saw %d packets of %d connections", seen, n)
	}
	if err := c.nodes[1].Close(); err != nil {
		t.Fatal(err)
	}
	c.kept("", 0, 120)
}

// TestVisitsObeyRules: a new rule on the server's node stops a client that connects all the time.
func TestVisitsObeyRules(t *testing.T) {
	c, l := buildVisited(t)
	c.visit(l)
	c.obeys("net2", func() (_, _ *net.TCPConn, _ error) { return c.call(l) })
}

// TestVisitsAreHandedOver: conntrack learns of silent visits, and who their client is. So rules that
// let a server only answer don't break them.
func TestVisitsAreHandedOver(t *testing.T) {
	for name, before := range map[string]func(c *cluster, open, halfClosed string){
		"time passes": func(c *cluster, open, halfClosed string) {
			c.kept(open, fiveDays-300, fiveDays)
			c.kept(halfClosed, minHalfClosed-300, minHalfClosed)
		},
		"the fast path ends": func(*cluster, string, string) {},
		"the agent ends": func(c *cluster, _, _ string) {
			if err := c.nodes[1].Close(); err != nil {
				c.Fatal(err)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			c, l := buildVisited(t)
			c.sh(`ip netns exec @net2 nft add rule ip test forward tcp sport 80 ct state new,invalid drop`)
			client, server := c.visit(l)
			c.send(client, server, 1<<20)
			doneClient, doneServer := c.visit(l)
			c.finish(doneClient, doneServer)
			before(c, entryOf(client, server), entryOf(doneClient, doneServer))
			c.fast = false
			c.settle()
			c.send(server, client, 1<<20)
			c.send(doneServer, doneClient, 1<<20)
			c.finish(server, client)
			c.finish(client, server)
			c.kept(entryOf(client, server)+" --state TIME_WAIT", 1, 120)
		})
	}
}

// TestVisitsWithoutPrograms: a visit continues if nobody hands it over.
func TestVisitsWithoutPrograms(t *testing.T) {
	c, l := buildVisited(t)
	client, server := c.visit(l)
	c.nodes[1].mu.Lock() // as if its agent was killed
	defer c.nodes[1].mu.Unlock()
	c.sh(`for dev in vx shpb out; do tc -n @net2 qdisc del dev $dev clsact; done`)
	c.send(server, client, 1<<20)
	c.send(client, server, 1<<20)
}

// TestVisitsNeedAnAgent: soon after the agent has stopped, the rules see each connection again.
func TestVisitsNeedAnAgent(t *testing.T) {
	c, l := buildVisited(t)
	c.visit(l)
	c.nodes[1].mu.Lock() // as if its agent was killed
	defer c.nodes[1].mu.Unlock()
	const n = 50
	for start := time.Now(); ; {
		before := c.count("net2", "passed")
		for range n {
			client, server, err := c.call(l)
			if err != nil {
				t.Fatal(err)
			}
			c.reset(client, server)
		}
		if seen := c.count("net2", "passed") - before; seen >= 2*n {
			return
		} else if time.Since(start) > 20*time.Second {
			t.Fatalf("the rules saw %d packets of %d connections", seen, n)
		}
	}
}
