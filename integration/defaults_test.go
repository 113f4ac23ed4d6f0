package integration

import (
	"bufio"
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// usual is a cluster as most users have it: Debian's kernel, virtio-net cards, and agents without
// settings. Service web has a replica on each of two nodes, and its client c1 is on node1.
type usual struct {
	site
	client   task
	replicas map[string]task // by node
	vips     []netip.Addr    // IPv4, then IPv6
}

// keepOrder gives a guest's cards a plain queue. Their default one, fq_codel, takes fragments for another
// flow, so whole datagrams overtake them.
func (s site) keepOrder() (undo func()) {
	each := func(verb, qdisc string) {
		for _, n := range s.Nodes() {
			s.ok(n.Name, "sh -ec 'tc qdisc %[1]s dev eth0 root %[2]s; tc -n %[3]s qdisc %[1]s dev %[4]s root %[2]s'", verb, qdisc, s.outsideNetns(), n.Name)
		}
	}
	each("replace", "pfifo")
	return func() { each("del", "") }
}

// TestDefaults: on Debian's kernels, agents choose IPVS and the parts of the fast path that the kernel
// has. With these, every way to a service carries data intact, and follows replicas that end.
func TestDefaults(t *testing.T) {
	if !nltest.HasCards() {
		t.Skip("needs a guest with virtio-net cards: runs in make test-kernels")
	}
	u := usual{site: own(t, "usual", lab.Options{Unencrypted: true, Nodes: 2, IP: lab.Dual}), replicas: map[string]task{}}
	u.keepOrder()
	u.ok("node1", "shoal net create --subnet 10.7.0.0/24 --subnet fd00:7::/64 app")
	u.whoami("web", 2, "--network app -p 7001:7000 -p 7001:7000/udp -p published=7002,target=7000,nat=true -p published=7002,target=7000,protocol=udp,nat=true -p 9000:9000 -p 9000:9000/udp")
	u.ok("node1", "shoal run -d --name c1 --network app -- sleep 1d")
	u.client = u.task("c1")
	for _, r := range u.running("web") {
		u.replicas[r.NodeName] = r
		u.echo(u.netnsOf(r), r.NodeName)
	}
	if len(u.replicas) != 2 {
		t.Fatalf("replicas by node: %+v", u.replicas)
	}
	u.echo(u.outsideNetns(), "outside")
	for _, a := range strings.Fields(u.ok("node1", "shoal exec c1 dig +short web A web AAAA")) {
		u.vips = append(u.vips, netip.MustParseAddr(a))
	}
	if len(u.vips) != 2 {
		t.Fatalf("the name web has the addresses %v, want one of each version", u.vips)
	}
	for _, step := range []struct {
		name string
		run  func(usual)
	}{
		{"parts", usual.parts}, {"ways", usual.ways}, {"batches", usual.batches}, {"counters", usual.counters},
		{"rules", usual.rules}, {"replica_ends", usual.replicaEnds}, {"node_dies", usual.nodeDies},
	} {
		ok := t.Run(step.name, func(t *testing.T) {
			u := u
			u.T = t
			step.run(u)
		})
		if !ok {
			return // the logs that follow should show this failure
		}
	}
}

func (s site) outsideNetns() string { return "shoal-" + s.Name + "-underlay" }

func (u usual) netnsOf(t task) string {
	u.Helper()
	all, err := nl.List("shoal-" + u.Name + "-" + t.NodeName + "-task-")
	i := slices.IndexFunc(all, func(name string) bool { return strings.Contains(name, t.ID[:6]) })
	if i < 0 {
		u.Fatalf("no namespace of task %s in %v: %v", t.ID, all, err)
	}
	return all[i]
}

// addrIn returns a task's address of the same IP version as like.
func addrIn(t task, like netip.Addr) (addr netip.Addr) {
	for _, a := range t.Attachments[0].Addrs {
		if addr = netip.MustParseAddr(a); addr.Is4() == like.Is4() {
			break
		}
	}
	return addr
}

// procNet returns the lines of a file in a namespace's /proc/net, split into words.
func (s site) procNet(netns, file string) (lines [][]string) {
	s.Helper()
	err := nl.Do(netns, func() error {
		b, err := os.ReadFile("/proc/thread-self/net/" + file)
		for l := range strings.Lines(string(b)) {
			lines = append(lines, strings.Fields(l))
		}
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	return lines
}

// snmp returns a counter of a namespace's IP stack, as "Tcp:" and "InSegs".
func (u usual) snmp(netns, protocol, name string) int {
	u.Helper()
	lines := u.procNet(netns, "snmp")
	for i, l := range lines {
		if column := slices.Index(l, name); column > 0 && l[0] == protocol {
			if n, err := strconv.Atoi(lines[i+1][column]); err == nil {
				return n
			}
		}
	}
	u.Fatalf("no counter %s %s in %v", protocol, name, lines)
	return 0
}

// parts: 'shoal info' names the parts that the kernel has, and the kernel's counters show them at work.
func (u usual) parts() {
	types, err := os.ReadFile("/sys/kernel/btf/vmlinux")
	if err != nil {
		u.Fatal(err)
	}
	bypass := "too old for the host bypass"
	if bytes.Contains(types, []byte("BPF_F_ADJ_ROOM_DECAP_L4_UDP")) {
		bypass = "supports the host bypass;"
	} else if bytes.Contains(types, []byte("BPF_TCX_INGRESS")) {
		bypass = "supports the host bypass, except for large incoming packets"
	}
	info := u.ok("node1", "shoal info --format '{{.DataPath}} ({{.DataPathReason}}); {{.FastPath}} ({{.FastPathReason}})'")
	u.Log(info)
	for _, want := range []string{"ipvs (the kernel has IPVS); true (", "virtual IPs are balanced in sockets", bypass} {
		if !strings.Contains(info, want) {
			u.Errorf("shoal info lacks %q", want)
		}
	}

	client, network := u.netnsOf(u.client), u.ovns("node1", "app")
	balanced := func() int { return len(u.procNet(network, "ip_vs_conn")) }
	u.eventually(slow(5*time.Second), func() error {
		entries, routed, sent := balanced(), u.snmp(network, "Ip:", "ForwDatagrams"), u.snmp(client, "Ip:", "OutRequests")
		for range u.replicas {
			c := u.dial(client, "tcp", netip.AddrPortFrom(u.vips[0], 9000))
			for range 50 {
				if _, err := askWho(c); err != nil {
					u.Fatal(err)
				}
			}
		}
		entries, routed, sent = balanced()-entries, u.snmp(network, "Ip:", "ForwDatagrams")-routed, u.snmp(client, "Ip:", "OutRequests")-sent
		if entries > 0 || routed > sent/2 {
			return fmt.Errorf("IPVS balanced %d TCP connections, and the network routed %d packets while the client sent %d", entries, routed, sent)
		}
		return nil
	})
	before := balanced()
	if _, err := askWho(u.dial(client, "udp", netip.AddrPortFrom(u.vips[0], 9000))); err != nil || balanced() <= before {
		u.Errorf("IPVS has no entry for a UDP flow: %v", err)
	}
}

// askWho returns the host name of the whoami server at the other end.
func askWho(c net.Conn) (string, error) {
	if _, err := fmt.Fprintln(c, "who"); err != nil {
		return "", err
	}
	var answer struct{ Host string }
	err := json.NewDecoder(bufio.NewReader(c)).Decode(&answer)
	return answer.Host, err
}

// way leads from a namespace to echo servers.
type way struct {
	name, from string
	to         netip.AddrPort
	servers    []string
	client     netip.Addr // that they see; zero: an address of NAT
}

func (u usual) allWays() (ways []way) {
	client, both := u.netnsOf(u.client), []string{"node1", "node2"}
	node1, node2 := u.Nodes()[0], u.Nodes()[1]
	for i, v := range []struct {
		name                  string
		outside, node1, node2 netip.Addr
	}{{"ipv4", lab.Outside, node1.Addr, node2.Addr}, {"ipv6", lab.Outside6, node1.Addr6, node2.Addr6}} {
		vip := u.vips[i]
		ways = append(ways,
			way{v.name + "/task", client, netip.AddrPortFrom(addrIn(u.replicas["node2"], vip), echoPort), both[1:], addrIn(u.client, vip)},
			way{v.name + "/virtual_IP", client, netip.AddrPortFrom(vip, echoPort), both, addrIn(u.client, vip)},
			way{v.name + "/egress", client, netip.AddrPortFrom(v.outside, echoPort), []string{"outside"}, v.node1},
			way{v.name + "/port_of_node1", u.outsideNetns(), netip.AddrPortFrom(v.node1, 7001), both, v.outside},
			way{v.name + "/port_of_node2", u.outsideNetns(), netip.AddrPortFrom(v.node2, 7001), both, v.outside},
			way{v.name + "/port_with_NAT", u.outsideNetns(), netip.AddrPortFrom(v.node1, 7002), both, netip.Addr{}},
			way{v.name + "/own_port", node2.Netns, netip.AddrPortFrom(v.node2, 7001), both, netip.Addr{}},
		)
	}
	return ways
}

// travel makes one connection for each server of each way. The servers must take turns.
func (u usual) travel(protocol string, exchange func(net.Conn) (greeting, error)) {
	for _, w := range u.allWays() {
		u.T.Run(protocol+"/"+w.name, func(t *testing.T) {
			var servers []string
			for range w.servers {
				g, err := exchange(site{t, u.Lab}.dial(w.from, protocol, w.to))
				if err != nil {
					t.Fatalf("%s, server %q: %v", w.to, g.server, err)
				}
				if w.client.IsValid() && g.client != w.client.String() {
					t.Errorf("%s sees the client %s, want %s", g.server, g.client, w.client)
				}
				servers = append(servers, g.server)
			}
			if slices.Sort(servers); !slices.Equal(servers, w.servers) {
				t.Errorf("servers %v answered, want %v", servers, w.servers)
			}
		})
	}
}

func (u usual) ways() {
	u.travel("tcp", echoStream)
	u.travel("udp", echoDatagrams)
}

// batches: datagrams stay in order when the nodes' cards are polled seldom, as on a busy machine.
func (u usual) batches() {
	set := func(polls, nanoseconds int) {
		for _, n := range u.Nodes() {
			u.ok(n.Name, "ip netns exec %s sh -c 'cd /sys/class/net/eth0 && test -e device/features && echo %d >napi_defer_hard_irqs && echo %d >gro_flush_timeout'", n.Netns, polls, nanoseconds)
		}
	}
	set(2, 20_000_000)
	defer set(0, 0)
	u.travel("udp", echoDatagrams)
}

// counters: 'shoal stats' counts what the fast path delivers, and no checksum was wrong.
func (u usual) counters() {
	received := func() int {
		var rows []struct {
			RxBytes int `json:"rx_bytes"`
		}
		if err := json.Unmarshal([]byte(u.ok("node1", "shoal stats --no-stream -o json c1")), &rows); err != nil || len(rows) != 1 {
			u.Fatalf("shoal stats: %v: %v", rows, err)
		}
		return rows[0].RxBytes
	}
	client, before := u.netnsOf(u.client), received()
	if _, err := echoStream(u.dial(client, "tcp", netip.AddrPortFrom(addrIn(u.replicas["node2"], u.vips[0]), echoPort))); err != nil {
		u.Fatal(err)
	}
	if n := received() - before; n < bulk || n >= 2*bulk {
		u.Errorf("shoal stats counts %d received bytes for %d bytes of data", n, bulk)
	}
	namespaces, err := nl.List("shoal-" + u.Name + "-")
	if err != nil {
		u.Fatal(err)
	}
	for _, ns := range namespaces {
		for _, protocol := range []string{"Tcp:", "Udp:"} {
			if n := u.snmp(ns, protocol, "InCsumErrors"); n > 0 {
				u.Errorf("%s: %s %d packets had a wrong checksum", ns, protocol, n)
			}
		}
	}
}

// rules: the ways stay open in a network with rules of services.
func (u usual) rules() {
	long(u.T)
	u.ok("node1", "shoal svc update --allow-from-add app --allow-from-add 0.0.0.0/0 --allow-from-add ::/0 web")
	u.ways()
	u.ok("node1", "shoal svc update --allow-from-rm app --allow-from-rm 0.0.0.0/0 --allow-from-rm ::/0 web")
	u.ok("node1", "shoal svc update --allow-from-rm none web")
}

// loseReplica opens connections to both replicas, by the virtual IP and from outside, and lets node2's
// replica end. Its TCP clients must get an error, its UDP clients an answer, and the others notice nothing.
func (u usual) loseReplica(end func()) {
	type flow struct {
		net.Conn
		protocol, host string
	}
	var flows []flow
	entries := map[string]netip.Addr{u.netnsOf(u.client): u.vips[0], u.outsideNetns(): u.Nodes()[0].Addr}
	open := func(check func(flow, error)) {
		for from, to := range entries {
			for _, protocol := range []string{"tcp", "tcp", "udp", "udp"} {
				f := flow{Conn: u.dial(from, protocol, netip.AddrPortFrom(to, 9000)), protocol: protocol}
				var err error
				f.host, err = askWho(f)
				check(f, err)
			}
		}
	}
	survivor, err := askWho(u.dial(u.netnsOf(u.client), "tcp", netip.AddrPortFrom(addrIn(u.replicas["node1"], u.vips[0]), 9000)))
	if err != nil {
		u.Fatal(err)
	}
	lost := 0
	open(func(f flow, err error) {
		if err != nil {
			u.Fatal(err)
		}
		if flows = append(flows, f); f.host != survivor {
			lost++
		}
	})
	if lost != len(flows)/2 {
		u.Fatalf("node2's replica has %d of %d connections", lost, len(flows))
	}
	end()
	for _, f := range flows {
		u.eventually(slow(20*time.Second), func() error {
			if err := f.SetDeadline(time.Now().Add(slow(time.Second / 4))); err != nil {
				return err
			}
			host, err := askWho(f)
			ok := err == nil
			switch {
			case f.host == survivor:
				ok = host == survivor
			case f.protocol == "tcp":
				ok = err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
			}
			if !ok {
				return fmt.Errorf("%s to %s, which led to %s: now %q, %v", f.protocol, f.RemoteAddr(), f.host, host, err)
			}
			return nil
		})
	}
	open(func(f flow, err error) {
		if err != nil {
			u.Errorf("new %s connection to %s: %v", f.protocol, f.RemoteAddr(), err)
		}
	})
}

func (u usual) replicaEnds() {
	pid := u.replicas["node2"].Status.PID
	u.loseReplica(func() {
		if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
			u.Fatal(err)
		}
		u.eventually(slow(20*time.Second), func() error {
			now := u.running("web")
			if len(now) != 2 || slices.ContainsFunc(now, func(t task) bool { return t.Status.PID == pid }) {
				return fmt.Errorf("the replica isn't replaced: %+v", now)
			}
			return nil
		})
	})
}

func (u usual) nodeDies() {
	long(u.T)
	u.loseReplica(func() {
		if err := u.Kill(u.Context(), "node2"); err != nil {
			u.Fatal(err)
		}
	})
}
