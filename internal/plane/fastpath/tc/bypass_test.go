package tc

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/safchain/ethtool"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/internal/plane/reconcile"
)

// cluster is a world with egress links, and a Dataplane for each node.
type cluster struct {
	world
	nodes [2]*Dataplane
}

func buildCluster(t *testing.T, bypass bool) *cluster {
	if bypass && !CanBypass() {
		t.Skip("the kernel has no host bypass")
	}
	return buildLacking(t, bypass, Lacks{})
}

// onEachKernel runs a test with all that this kernel has, and with what some older versions have.
func onEachKernel(t *testing.T, test func(*testing.T, Lacks), versions ...string) {
	t.Run("all", func(t *testing.T) { test(t, Lacks{}) })
	if os.Getenv("SHOAL_TEST_VM") != "" { // other guests have those versions themselves
		return
	}
	for _, v := range versions {
		if l, _ := LacksOf(v); l.Here() != (Lacks{}).Here() {
			t.Run(v, func(t *testing.T) { test(t, l) })
		}
	}
}

func buildLacking(t *testing.T, bypass bool, lacks Lacks) *cluster {
	c := &cluster{world: build(t, false)}
	c.fast, c.small = true, bypass && lacks.Here().Large
	for i := range c.nodes {
		c.sh(`ip -n @host%[1]d link add sho1 mtu 1450 up type veth peer name out mtu 1450 netns @net%[1]d
			ip -n @host%[1]d addr add 169.254.176.0/31 dev sho1; ip -n @net%[1]d addr add 169.254.176.1/31 dev out
			ip -n @net%[1]d link set out up; ip -n @net%[1]d route add default via 169.254.176.0
			ip netns exec @host%[1]d nft -f - <<-.
			table ip test {
				counter passed { }
				counter outsider { }
				chain in { type filter hook input priority 0; ip saddr 192.168.77.9 counter name outsider drop; udp dport 4789 counter name passed; }
				chain out { type filter hook output priority 0; udp dport 4789 counter name passed; }
			}
			.`, i+1)
		c.nodes[i] = New(Config{Bypass: bypass, Lacks: lacks, Host: fmt.Sprintf("%shost%d", c.prefix, i+1)})
		t.Cleanup(func() { _ = c.nodes[i].Close() })
	}
	c.settle()
	return c
}

func (c *cluster) todo(node int) []reconcile.Op {
	c.Helper()
	want := fastpath.State{Networks: c.want().Networks[node : node+1]}
	if want.Networks[0].Bypass = c.fast; c.fast {
		want.Underlay = netip.MustParseAddrPort(fmt.Sprintf("192.168.77.%d:4789", node+1))
	}
	have, err := c.nodes[node].Observe(c.Context(), want)
	if err != nil {
		c.Fatal(err)
	}
	return fastpath.Diff(want, have)
}

func (c *cluster) settle() {
	c.Helper()
	for i, d := range c.nodes {
		for _, op := range c.todo(i) {
			if err := d.Apply(c.Context(), op); err != nil {
				c.Fatal(err)
			}
		}
		if ops := c.todo(i); len(ops) != 0 {
			c.Fatalf("still to do: %v", ops)
		}
	}
}

const talkRounds = 200

// talk sends talkRounds messages in each direction, in turn.
func (w world) talk(client, server net.Conn) {
	w.Helper()
	most := 9000
	if w.small {
		most = 1300
	}
	for i := range talkRounds {
		w.send(client, server, 1+i*97%most)
		w.send(server, client, 1+i*89%most)
	}
}

// passesBy waits until the rules of some namespaces see few of a connection's packets.
func (w world) passesBy(client, server net.Conn, namespaces ...string) {
	w.Helper()
	seen := func() (n int) {
		for _, ns := range namespaces {
			n += w.count(ns, "passed")
		}
		return n
	}
	for start := time.Now(); ; {
		before := seen()
		w.talk(client, server)
		if n := seen() - before; n < talkRounds/2 {
			return
		} else if time.Since(start) > 20*time.Second {
			w.Fatalf("the rules of %v saw %d packets of %d messages", namespaces, n, 2*talkRounds)
		}
	}
}

// stops waits until a connection carries no more data.
func (w world) stops(from, to net.Conn, why string) {
	w.Helper()
	for start := time.Now(); time.Since(start) < 10*time.Second; {
		if _, err := from.Write([]byte("x")); err != nil {
			w.Fatal(err)
		}
		_ = to.SetReadDeadline(time.Now().Add(3 * hold))
		if _, err := to.Read(make([]byte, 1)); errors.Is(err, os.ErrDeadlineExceeded) {
			return
		}
	}
	w.Fatalf("%s: data still arrives", why)
}

func (w world) offloads(ns string, features map[string]bool) {
	w.Helper()
	err := nl.Do(w.prefix+ns, func() error {
		e, err := ethtool.NewEthtool()
		if err != nil {
			return err
		}
		defer e.Close()
		return e.Change("u", features)
	})
	if err != nil {
		w.Fatal(err)
	}
}

// TestBypass: data arrives intact without the hosts' rules, also where packets are split, summed up
// and joined as on a wire, and where only one node has the bypass.
func TestBypass(t *testing.T) {
	if !CanBypass() {
		t.Skip("the kernel has no host bypass")
	}
	onEachKernel(t, testBypass, "6.12")
}

func testBypass(t *testing.T, lacks Lacks) {
	c := buildLacking(t, true, lacks)
	transfer := func(hosts ...string) {
		t.Helper()
		for _, to := range []string{addrB, addrVIP} {
			client, server := c.connect(to)
			c.send(client, server, 2<<20)
			c.send(server, client, 2<<20)
			c.passesBy(client, server, hosts...)
		}
	}
	transfer("host1", "host2", "net1", "net2")
	c.spoof()
	c.withdraw()
	for _, gro := range []bool{false, true} {
		for _, h := range []string{"host1", "host2"} {
			c.offloads(h, map[string]bool{"tx-checksum-ip-generic": false, "rx-checksum": false, "rx-gro": gro})
		}
		transfer("host1", "host2")
	}
	client, server := c.connect(addrVIP)
	if err := c.nodes[1].Close(); err != nil { // its agent ends
		t.Fatal(err)
	}
	transfer("host1")
	c.settle()
	c.passesBy(client, server, "host1", "host2")
	for _, ns := range []string{"a", "b", "host1", "host2"} {
		if out := c.sh(`ip netns exec @%s nstat -as '*CsumErrors' IpInHdrErrors`, ns); strings.Contains(out, "Errors") {
			t.Errorf("%s got damaged packets: %s", ns, out)
		}
	}

	c.fast = false
	c.settle()
	if out := c.filters("host1") + c.filters("net1"); out != "" || len(c.nodes[0].attached.links) > 0 {
		t.Errorf("programs are left without the fast path: %s", out)
	}
	c.send(client, server, 1<<20)
}

// TestBypassObeysHost: what stops VXLAN in the host's stack also stops connections in the bypass.
func TestBypassObeysHost(t *testing.T) {
	c := buildCluster(t, true)
	const drop = `ip netns exec @%s nft 'add table ip wall; add chain ip wall c { type filter hook %s priority 0; udp dport 4789 drop; }'`
	for _, change := range [][2]string{
		{fmt.Sprintf(drop, "host1", "output"), `ip netns exec @host1 nft delete table ip wall`},
		{fmt.Sprintf(drop, "host2", "input"), `ip netns exec @host2 nft delete table ip wall`},
		{`ip -n @host1 route add blackhole 192.168.77.2`, `ip -n @host1 route del blackhole 192.168.77.2`},
		{`bridge -n @net1 fdb del 02:00:00:00:00:02 dev vx self`, `true`},
	} {
		client, server := c.connect(addrB)
		c.passesBy(client, server, "host1", "host2")
		c.sh("%s", change[0])
		c.stops(client, server, change[0])
		c.sh("%s", change[1])
	}
}

// TestBypassTakesOnlyPeers: VXLAN that names a busy peer, but is from another address, meets the
// host's rules. Sending it doesn't change the headers of the bypass either.
func TestBypassTakesOnlyPeers(t *testing.T) {
	c := buildCluster(t, true)
	c.sh(`ip -n @host1 addr add 192.168.77.9/24 dev u`)
	var outsider *net.UDPConn
	err := nl.Do(c.prefix+"host1", func() (err error) {
		outsider, err = net.DialUDP("udp4", &net.UDPAddr{IP: net.IPv4(192, 168, 77, 9)}, &net.UDPAddr{IP: net.IPv4(192, 168, 77, 2), Port: 4789})
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer outsider.Close()
	client, server := c.connect(addrB)
	p := []byte{8, 0, 0, 0, 0, 0, 77, 0, 2, 0, 0, 0, 0, 2, 2, 0, 0, 0, 0, 1, 8, 0, // VXLAN, Ethernet
		0x45, 0, 0, 40, 0, 1, 0x40, 0, 64, 6, 0, 0, 10, 77, 0, 2, 10, 77, 0, 4}
	p = binary.BigEndian.AppendUint16(binary.BigEndian.AppendUint16(p, portOf(client)), portOf(server))
	p = append(p, 0, 0, 0, 1, 0, 0, 0, 1, 0x50, 0x10, 1, 0, 0, 0, 0, 0)
	sent := 0
	for start := time.Now(); time.Since(start) < 5*hold; sent++ {
		if _, err := outsider.Write(p); err != nil {
			t.Fatal(err)
		}
		c.send(client, server, 1)
		c.send(server, client, 1)
	}
	if got := c.count("host2", "outsider"); got != sent {
		t.Errorf("the host's rules dropped %d packets of an outsider that sent %d", got, sent)
	}
}

func portOf(c net.Conn) uint16 { return netip.MustParseAddrPort(c.LocalAddr().String()).Port() }

// TestBrokenBypass: connections continue before any agent has repaired the bypass.
func TestBrokenBypass(t *testing.T) {
	c := buildCluster(t, true)
	client, server := c.connect(addrVIP)
	for _, change := range []string{
		`tc -n @host1 qdisc del dev sho1 clsact`,
		`tc -n @net1 qdisc del dev out clsact`,
		`tc -n @net1 filter del dev vx egress`,
		`ip -n @host1 link del sho1`,
	} {
		c.passesBy(client, server, "host1")
		c.sh("%s", change)
		c.send(client, server, 4<<20)
		c.send(server, client, 4<<20)
		if len(c.todo(0)) != 1 {
			t.Errorf("%s: not noticed", change)
		}
		c.settle()
		if err := c.nodes[0].maps["paused"].Put(uint32(0), uint64(0)); err != nil { // spares the wait
			t.Fatal(err)
		}
	}
}

// TestClosedConnections: conntrack sees the last ACK. Otherwise it would take the next connection from
// that port for the old one, and send it to the old replica.
func TestClosedConnections(t *testing.T) {
	w := build(t, true)
	for range 5 {
		client, server := w.connect(addrVIP)
		w.passesBy(client, server)
		w.finish(client, server)
		w.finish(server, client)
	}
	for start := time.Now(); ; time.Sleep(20 * time.Millisecond) {
		if out := w.sh(`ip netns exec @net1 conntrack -L -p tcp`); strings.Count(out, "TIME_WAIT") == 5 {
			return
		} else if time.Since(start) > 5*time.Second {
			t.Fatalf("closed connections: %s", out)
		}
	}
}

// TestPublished: connections of published ports pass by the rules on both nodes, and their replies
// leave by the node that they entered by. The rules are those of package ingress, in short.
func TestPublished(t *testing.T) {
	for _, bypass := range []bool{false, true} {
		t.Run("bypass="+strconv.FormatBool(bypass), func(t *testing.T) {
			c := buildCluster(t, bypass)
			c.sh(`ip -n @host1 route add %s via 169.254.176.1 src 192.168.77.1
				ip -n @net2 rule add fwmark 0x20000001 table 0x53680001
				ip -n @net2 route add default via 169.254.64.1 dev vx onlink table 0x53680001
				ip netns exec @net1 nft 'add chain ip test marks { type filter hook prerouting priority -152; iifname "out" ct mark set 0x20000000; }'
				ip netns exec @net2 nft -f - <<-.
				table ip test {
					chain zones { type filter hook prerouting priority -300; iifname "vx" ct original zone set 1; }
					chain marks { type filter hook prerouting priority -152; iifname "vx" ct mark set 0x20000001; ct direction reply meta mark set ct mark; }
				}
				.`, addrVIP)
			var l net.Listener
			if err := nl.Do(c.prefix+"b", func() (err error) { l, err = net.Listen("tcp4", addrB+":80"); return err }); err != nil {
				t.Fatal(err)
			}
			defer l.Close()
			var client net.Conn
			if err := nl.Do(c.prefix+"host1", func() (err error) { client, err = net.DialTimeout("tcp4", addrVIP+":80", time.Minute); return err }); err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			server, err := l.Accept()
			if err != nil {
				t.Fatal(err)
			}
			defer server.Close()
			_, _ = client.SetDeadline(time.Now().Add(time.Minute)), server.SetDeadline(time.Now().Add(time.Minute))
			if got, want := server.RemoteAddr().String(), client.LocalAddr().String(); got != want {
				t.Errorf("the server sees client %s, want %s", got, want)
			}
			c.send(server, client, 2<<20)
			c.passesBy(client, server, "net1")
			if CanBypass() { // such kernels can also look up the table of replies
				c.passesBy(client, server, "net2")
			}
			c.sh(`ip -n @net2 route replace unreachable default table 0x53680001`)
			c.stops(server, client, "no route to the entry node")
		})
	}
}
