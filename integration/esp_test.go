package integration

import (
	"fmt"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/esp"
)

// TestESP: two nodes use ESP by themselves, with folded TCP. They change their keys and their cipher without a lost
// packet. The underlay can read nothing meanwhile.
func TestESP(t *testing.T) {
	w := newESPLab(t, "esp", lab.Options{Nodes: 2, Managers: 1})
	w.uses("esp", "")
	w.streams(routeFar, routeVIP, routeIPv6, routeOtherNode)
	w.wantIn("node ls", w.ok("node1", "shoal node ls -o wide"), "node2: ESP", "node1: ESP")
	w.wantIn("doctor", w.ok("node1", "shoal doctor"), "to node2: ESP")
	w.wantIn("trace", w.ok("node1", "shoal trace client web:%d", twinPort), "is encrypted by ESP", "is decrypted by ESP")
	w.changesWithoutLoss()
}

// TestESPUnderFaults: connections survive what breaks ESP, also where the kernel checks reverse paths strictly.
func TestESPUnderFaults(t *testing.T) {
	w := newESPLab(t, "espf", lab.Options{Nodes: 2, Managers: 1})
	for _, host := range w.hosts {
		w.shell(host, "sysctl -q net.ipv4.conf.all.rp_filter=1")
	}
	w.uses("esp", "")
	w.losesNothing(w.inbox(w.routes[routeFar]), "without an agent", w.withoutAgent)
	line := w.line("client", "web", 9000)
	w.survivesFlushes(line)
	w.survivesFirewalls(line)
	line.close()
	w.streams(routeFar)
}

// TestESPOverIPv6 has a cluster that was encrypted later, so that VXLAN is of IPv6, too. Its kernel has a module that
// repeats nonces for large packets.
func TestESPOverIPv6(t *testing.T) {
	_ = exec.CommandContext(t.Context(), "modprobe", "esp6_offload").Run() // only a guest has it
	w := newESPLab(t, "esp6", lab.Options{Nodes: 2, Managers: 1, IP: lab.IPv6, Unencrypted: true})
	w.uses("esp", "")
	w.streams(routeFar, routeIPv6)
	w.losesNothing(w.inbox(w.routes[routeFar]), "without an agent", w.withoutAgent)
}

// streams checks that TCP on some routes is folded, and passes by ESP.
func (w espLab) streams(routes ...int) {
	w.Helper()
	for _, route := range routes {
		name, before := w.routes[route].name, w.wire.seen()
		w.Log("a stream", name)
		l := w.start(w.routes[route], upward|downward)
		w.await(name, l, true)
		w.pause(name, l)
		l.reset()
		if n := w.wire.seen() - before; n < 2<<20 {
			w.Errorf("%s: only %d bytes have passed by ESP", name, n)
		}
	}
}

func (w espLab) changesWithoutLoss() {
	box := w.inbox(w.routes[routeFar])
	w.losesNothing(box, "new keys", func() {
		old := w.keys(w.hosts[0], "")
		w.ok("node1", "shoal net rotate-keys --timeout %s", slow(time.Minute))
		w.eventually(slow(esp.Linger), func() error {
			if now := w.keys(w.hosts[0], ""); slices.ContainsFunc(old, func(k string) bool { return slices.Contains(now, k) }) {
				return fmt.Errorf("the node has %d keys, and some are from before the rotation", len(now))
			}
			return nil
		})
		w.uses("esp", "")
	})
	w.losesNothing(box, "forced WireGuard", func() {
		w.restartWith("node2", "--cipher", "wireguard")
		w.uses("wireguard", "on node2, the agent runs with --cipher wireguard")
		w.restartWith("node2", "--cipher", "auto")
		w.uses("esp", "")
	})
}

// withoutAgent kills an agent until its kernel has returned to WireGuard.
func (w espLab) withoutAgent() {
	w.must(w.KillAgent("node2"))
	w.awaitNoESP(w.hosts[1])
	w.startAgent("node2")
	w.uses("esp", "")
}

func (w espLab) awaitNoESP(host string) {
	w.Helper()
	w.eventually(esp.Lease+3*time.Second, func() error {
		routes := w.shell(host, "for to in 240.83.0.1 240.83.64.1 fd53:686f:616c:e::4001; do ip route get $to 2>&1 || true; done")
		if strings.Contains(routes, reserved.DevESP) {
			return fmt.Errorf("the kernel still sends by ESP: %s", routes)
		}
		return nil
	})
}

func (w espLab) survivesFlushes(line *conn) {
	for _, damage := range []string{"ip xfrm state flush", "ip xfrm policy flush", "ip link del " + reserved.DevESP, "ip link set " + reserved.DevESP + " down"} {
		w.sendDuring(damage, func() {
			w.shell(w.hosts[0], damage)
			line.say("after " + damage)
			time.Sleep(time.Second) // the report before the damage has ESP, too
			w.uses("esp", "")
		})
		w.unread(damage)
	}
	const all = "ip xfrm state flush; ip xfrm policy flush; nft flush ruleset"
	w.must(w.KillAgent("node2"))
	w.shell(w.hosts[1], all)
	line.say("without an agent, after " + all)
	w.unread(all)
	w.startAgent("node2")
	w.uses("esp", "")
}

func (w espLab) survivesFirewalls(line *conn) {
	for _, c := range []struct{ netns, family, hook, rule string }{
		{w.underlayNetns(), "bridge", "forward", "ip protocol esp drop"},
		{w.underlayNetns(), "bridge", "forward", "ip protocol esp ip length gt 1400 drop"},
		{w.hosts[1], "inet", "input", "iifname " + reserved.DevESP + " udp dport 4789 drop"},
	} {
		w.shell(c.netns, fmt.Sprintf("nft 'table %s site { chain c { type filter hook %s priority 0; %s; }; }'", c.family, c.hook, c.rule))
		start := time.Now()
		line.say("with the rule " + c.rule)
		w.Logf("%s: the connection has answered after %s", c.rule, time.Since(start))
		w.uses("wireguard", "ESP (IP protocol 50) doesn't pass")
		w.shell(c.netns, "nft delete table "+c.family+" site")
		w.uses("esp", "")
	}
}
