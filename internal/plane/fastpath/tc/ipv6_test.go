package tc

import (
	"fmt"
	"net"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

const addrA6, addrSpy6, addrB6, addrVIP6 = "fd77::2", "fd77::3", "fd77::4", "fd77:1:2:3::100"

// addIPv6 gives the tasks and the virtual IP their addresses of IPv6. The virtual IP also changes the client's port.
func (w world) addIPv6() {
	w.Helper()
	for i, tasks := range []map[string]string{{"a": addrA6, "spy": addrSpy6}, {"b": addrB6}} {
		w.sh(`ip netns exec @net%[1]d sysctl -q net.ipv6.conf.all.forwarding=1
			ip -n @net%[1]d neigh add fe80::64 lladdr 02:00:00:00:00:0%[2]d dev vx nud permanent
			ip -n @net%[1]d addr add %[3]s dev lo
			ip netns exec @net%[1]d nft -f - <<-.
			table ip6 test {
				chain source { type filter hook prerouting priority -450; iifname "shpspy" ip6 saddr %[5]s drop; }
				chain vip { type nat hook prerouting priority dstnat; ip6 daddr %[3]s dnat to %[4]s; }
				chain port { type nat hook postrouting priority srcnat
					ct status dnat meta l4proto { tcp, udp } snat to :20000-29999; }
			}
			.`, i+1, 2-i, addrVIP6, addrB6, addrA6)
		for task, addr := range tasks {
			w.sh(`ip -n @net%[1]d addr add fe80::1/64 dev shp%[3]s nodad; ip -n @net%[1]d route add %[4]s dev shp%[3]s
				ip -n @%[3]s addr add %[4]s dev eth0 nodad; ip -n @%[3]s route add default via fe80::1 dev eth0
				ip -n @net%[2]d route add %[4]s via fe80::64 dev vx`, i+1, 2-i, task, addr)
		}
	}
}

// ruled returns how many packets have passed the rules of a namespace, over IPv4 and IPv6.
func (w world) ruled(ns string) int {
	w.Helper()
	out := w.sh(`ip netns exec @%s awk '/Ip6OutForwDatagrams/ { print $2 }' /proc/net/snmp6`, ns)
	n, err := strconv.Atoi(strings.TrimSpace(out))
	if err != nil {
		w.Fatal(err)
	}
	return n + w.count(ns, "passed")
}

// skips waits until traffic of at least talkRounds packets skips the rules of the namespaces that are true, and
// meets those of the others.
func (w world) skips(want map[string]bool, traffic func()) {
	w.Helper()
	for start := time.Now(); ; {
		seen, right := map[string]int{}, true
		for ns := range want {
			seen[ns] = w.ruled(ns)
		}
		traffic()
		for ns, skipped := range want {
			seen[ns] = w.ruled(ns) - seen[ns]
			right = right && (skipped && seen[ns] < talkRounds/2 || !skipped && seen[ns] >= talkRounds)
		}
		if right {
			return
		} else if time.Since(start) > 30*time.Second {
			w.Fatalf("the rules saw %v packets, want them skipped in %v", seen, want)
		}
	}
}

// connect6 is connect for IPv6.
func (w world) connect6(to string) (client, server *net.TCPConn) {
	w.Helper()
	var l *net.TCPListener
	if err := nl.Do(w.prefix+"b", func() (err error) { l, err = net.ListenTCP("tcp6", nil); return err }); err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { _ = l.Close() })
	client, server, err := w.dial(net.Dialer{Deadline: time.Now().Add(2 * time.Minute)}, to, l)
	if err != nil {
		w.Fatalf("connect to %s: %v", to, err)
	}
	return client, server
}

// TestIPv6: data arrives intact without the rules, also where packets are split, summed up and joined as on a wire.
func TestIPv6(t *testing.T) {
	onEachKernel(t, func(t *testing.T, lacks Lacks) {
		c, bypass := buildLacking(t, true, lacks), !lacks.Here().Bypass
		c.addIPv6()
		for _, features := range []map[string]bool{
			{}, {"tx-checksum-ip-generic": false, "rx-checksum": false, "rx-gro": false}, {"rx-gro": true},
		} {
			c.offloads("host1", features)
			c.offloads("host2", features)
			for _, to := range []string{addrB6, addrVIP6} {
				client, server := c.connect6(to)
				c.send(client, server, 1<<20)
				c.send(server, client, 1<<20)
				c.skips(map[string]bool{"net1": true, "net2": true, "host1": bypass, "host2": bypass},
					func() { c.talk(client, server) })
			}
			c.report(c.flow(addrVIP6))
			c.report(c.flow(addrVIP))
		}
		for _, ns := range []string{"a", "b", "host1", "host2"} {
			if out := c.sh(`ip netns exec @%s nstat -as '*CsumErrors' '*InHdrErrors'`, ns); strings.Contains(out, "Errors") {
				t.Errorf("%s got damaged packets: %s", ns, out)
			}
		}
	}, "6.1", "6.12")
}

// TestIPv6Obeys: no task can use another's address, and routes decide on the size and the way of packets.
func TestIPv6Obeys(t *testing.T) {
	c := buildLacking(t, true, Lacks{})
	c.addIPv6()
	c.sh(`ip netns exec @spy sysctl -q net.ipv6.ip_nonlocal_bind=1`)
	sender, receiver := c.flow(addrB6)
	var spy net.Conn
	err := nl.Do(c.prefix+"spy", func() (err error) {
		spy, err = (&net.Dialer{LocalAddr: sender.LocalAddr()}).Dial("udp", sender.RemoteAddr().String())
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	defer func() { _ = spy.Close() }()
	c.sh(`ip -n @spy neigh replace fe80::1 dev eth0 lladdr $(ip netns exec @net1 cat /sys/class/net/shpspy/address)`)
	for range 5 {
		_, err = fmt.Fprint(spy, "forged")
		if c.report(sender, receiver); err != nil { // report fails if another datagram arrives
			t.Fatal(err)
		}
	}

	client, server := c.connect6(addrVIP6)
	c.sh(`ip -n @net1 route replace %s via fe80::64 dev vx mtu lock 1300`, addrB6)
	for !strings.Contains(c.sh(`ip -n @a route get %s`, addrVIP6), "mtu 1300") {
		c.send(client, server, 10_000) // fails at the connection's deadline
	}
	c.sh(`ip -n @net1 route replace blackhole %s`, addrB6)
	c.stops(client, server, "no route")
}
