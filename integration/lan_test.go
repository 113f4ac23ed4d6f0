package integration

import (
	"bufio"
	"context"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/integration/internal/differential"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/dns/dnstest"
	"github.com/shoalnet/shoal/internal/testkit/packets"
)

// office is a lab whose underlay is the LAN. The outside is its router, and a client.
type office struct{ site }

const lanFlags = "--subnet 172.30.0.0/24 --gateway 172.30.0.254 --subnet fd00:172:30::/64 --gateway fd00:172:30::fe " +
	"--ip-range 172.30.0.192/28 --ip-range fd00:172:30::100/124"

func (s office) ip(netns, line string, args ...any) string {
	s.Helper()
	line = fmt.Sprintf(line, args...)
	cmd := exec.CommandContext(s.Context(), "ip", strings.Fields("-n "+netns+" "+line)...)
	var said strings.Builder // ip complains there of namespaces that other tests are removing
	cmd.Stderr = &said
	out, err := cmd.Output()
	if err != nil {
		s.Fatalf("ip -n %s %s: %v: %s%s", netns, line, err, out, &said)
	}
	return string(out)
}

func (s office) node(name string) string { return "shoal-" + s.Name + "-" + name }

// fetchFrom returns the answer of whoami to a client in a namespace.
func fetchFrom(netns, addr string, within time.Duration) (string, error) {
	var c net.Conn
	if err := nl.Do(netns, func() (err error) {
		c, err = (&net.Dialer{Timeout: within}).DialContext(context.Background(), "tcp", addr)
		return err
	}); err != nil {
		return "", err
	}
	defer c.Close()
	_ = c.SetDeadline(time.Now().Add(slow(2 * time.Second)))
	fmt.Fprintf(c, "GET / HTTP/1.1\r\nHost: lan\r\n%s: %s\r\n\r\n", packets.PadHeader, packets.Fragmented.Pad())
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return string(body), err
}

// answers waits until a task answers a client at some addresses. One without a port is the task's own, where
// it must also answer datagrams of all sizes.
func (s office) answers(t task, client string, within time.Duration, addrs ...string) {
	s.Helper()
	for _, addr := range addrs {
		own, err := netip.ParseAddr(addr)
		if err == nil {
			addr = net.JoinHostPort(addr, "80")
		}
		s.eventually(slow(within), func() error {
			if got, err := fetchFrom(client, addr, slow(300*time.Millisecond)); !strings.Contains(got, t.ID) {
				return fmt.Errorf("%s gets %q from %s (%w), want %s", client, got, addr, err, t.Name)
			}
			return nil
		})
		if own.IsValid() {
			s.eventually(slow(within), func() error {
				return s.askByUDP(client, netip.AddrPortFrom(own, 9000), slow(time.Second))
			})
		}
	}
}

// only waits until a service's one replica runs on another node than some.
func (s office) only(service string, notOn ...string) (t task) {
	s.Helper()
	s.eventually(slow(time.Minute), func() error {
		all := s.running(service)
		if len(all) != 1 || slices.Contains(notOn, all[0].NodeName) {
			return fmt.Errorf("%s runs %+v, want one replica that isn't on %v", service, all, notOn)
		}
		t = all[0]
		return nil
	})
	return t
}

func (s office) part(name string, run func(office)) {
	s.T.Run(name, func(t *testing.T) { run(office{site{t, s.Lab}}) })
}

func TestLAN(t *testing.T) {
	t.Parallel()
	s := office{own(t, "lan", lab.Options{Nodes: 3, Managers: 1, IP: lab.Dual})}
	s.ok("node1", "shoal net create --driver macvlan --opt parent=eth0 %s lan", lanFlags)
	s.ok("node1", "shoal net create app")
	s.part("replicas", office.replicas)
	s.part("beside an overlay", office.besideOverlay)
	s.part("reverse lookups", office.reverseLookups)
	s.part("moves", office.moves)
	s.eventually(slow(10*time.Second), func() error {
		for _, n := range s.Nodes() {
			if links := s.ip(n.Netns, "-br link"); strings.Contains(links, "\nshl") {
				return fmt.Errorf("%s has no task on the LAN, and the devices\n%s", n.Name, links)
			}
		}
		return nil
	})
}

// replicas has the router and a node own the first addresses of the range.
func (s office) replicas() {
	s.ip(s.outsideNetns(), "addr add 172.30.0.192/24 dev br0")
	s.ip(s.outsideNetns(), "addr add fd00:172:30::101/64 dev br0 nodad")
	s.ip(s.node("node2"), "addr add 172.30.0.193/24 dev eth0")
	s.ok("node1", `shoal svc create --name web --replicas 3 --network lan --hostname {{.Task.ID}} -- `+
		`sh -c 'cat /etc/hosts; exec %s/whoami'`, bin)
	defer s.ok("node1", "shoal svc rm web")
	if all := s.tasks("web"); len(all) != 3 {
		s.Errorf("a task was replaced: %+v", all)
	}
	var seen []string
	for _, t := range s.running("web") {
		addrs := t.Attachments[0].Addrs
		for _, a := range addrs {
			if slices.Contains(append(seen, "172.30.0.192", "172.30.0.193", "fd00:172:30::101"), a) {
				s.Errorf("%s has the address %s, which is taken", t.Name, a)
			}
			if hosts := s.ok("node1", "shoal logs %s", t.ID); !strings.Contains(hosts, a+"\t"+t.ID) {
				s.Errorf("the hosts file of %s lacks %s:\n%s", t.Name, a, hosts)
			}
		}
		seen = append(seen, addrs...)
		for _, client := range []string{s.outsideNetns(), s.node("node1"), s.node("node2"), s.node("node3")} {
			s.answers(t, client, time.Second, addrs...)
		}
	}
	s.ok("node1", "shoal run --rm --network lan -- %s/load -n 3 http://web.1/", bin)
	if got := s.ok("node1", "shoal run --rm --network lan -- getent ahosts web"); slices.ContainsFunc(seen, func(a string) bool {
		return !strings.Contains(got, a+" ")
	}) {
		s.Errorf("web resolves to\n%s\nwant %v", got, seen)
	}
	s.fails("node1", "has the address 172.30.0.192", "shoal run --rm --network lan --ip 172.30.0.192 -- true")

	t := s.running("web")[0]
	netns, addr := casting(s).netns(t.Name), t.Attachments[0].Addrs[0]
	for _, from := range []string{"web.2", t.NodeName, "node2", "172.30.0.254"} {
		if out := s.ok("node1", "shoal trace %s %s:80", from, addr); !strings.Contains(out, "reaches web.1") {
			s.Errorf("trace from %s:\n%s", from, out)
		}
	}
	if r := s.on("node1", "shoal", "trace", "web.2", addr+":81"); r.code == 0 {
		s.Errorf("trace reaches a closed port:\n%s", r.out)
	}
	s.matches("node1", `^reaches web.1 .*\[seen\]`, "shoal trace web.2 %s:80", addr)
	_, _ = s.client("curl", "-s", "-m", "2", "http://"+addr+":81/") // it is refused
	s.matches("node1", `172.30.0.254 +web +81/tcp +1 +refused at \w+: no program of task web.1`, "shoal flows")
	index := strings.Fields(s.ip(netns, "link show eth0"))[0]
	s.must(s.KillAgent(t.NodeName))
	s.answers(t, s.node(t.NodeName), time.Second, addr)
	s.startAgent(t.NodeName)
	s.awaitHealthy()
	if now := strings.Fields(s.ip(netns, "link show eth0"))[0]; now != index {
		s.Errorf("the new agent has replaced device %s by %s", index, now)
	}
	for _, harm := range []string{"link del eth0", "link set eth0 down", "addr flush dev eth0", "route flush dev eth0"} {
		s.ip(netns, "%s", harm)
		s.answers(t, s.outsideNetns(), 5*time.Second, t.Attachments[0].Addrs...)
		s.answers(t, s.node(t.NodeName), 5*time.Second, t.Attachments[0].Addrs...)
	}
}

// besideOverlay has a client on the LAN use a replica's own address, and its published port.
func (s office) besideOverlay() {
	s.whoami("both", 1, "--network app --publish 8080:80 --hostname {{.Task.ID}}")
	defer s.ok("node1", "shoal svc rm both")
	s.ok("node1", "shoal svc update --network-add lan both")
	t := s.only("both")
	s.answers(t, s.outsideNetns(), time.Second, "172.30.0.1:8080", "172.30.0.2:8080", "172.30.0.3:8080")
	s.answers(t, s.outsideNetns(), time.Second, t.Attachments[1].Addrs...)
	netns := casting(s).netns(t.Name)
	if way := s.ip(netns, "route get 198.51.100.1"); !strings.Contains(way, "via 172.30.0.254 dev eth1") {
		s.Errorf("the default route: %s", way)
	}
	for _, url := range []string{"both", t.Attachments[1].Addrs[0]} {
		s.ok("node1", "shoal run --rm --node %s --network app -- %s/load -n 3 http://%s/", t.NodeName, bin, url)
	}
	s.awaitHealthy()
	s.ok("node1", "shoal svc update --network-rm lan both")
	if links := s.ip(netns, "-br link"); strings.Contains(links, "eth1") {
		s.Errorf("the task has left the LAN, and has\n%s", links)
	}
	s.answers(t, s.outsideNetns(), time.Second, "172.30.0.1:8080")
}

// reverseLookups: the LAN's resolver names its other machines, and Shoal names the tasks, also for a task of an overlay.
func (s office) reverseLookups() {
	const printer = "172.30.0.77"
	var pc net.PacketConn
	s.must(nl.Do(s.outsideNetns(), func() (err error) { pc, err = net.ListenPacket("udp4", outsideAddr+":53"); return err }))
	dnstest.Resolver(s.T, pc, "printer.office.test", netip.MustParseAddr(printer), 0)
	for _, network := range []string{"lan", "app"} {
		s.ok("node1", "shoal run -d --name on-%s --node node2 --network %[1]s --dns %s -- sleep 1d", network, outsideAddr)
		defer s.ok("node1", "shoal rm -f on-%s", network)
		s.wantIn("the printer, to a task on "+network, s.ok("node1", "shoal exec on-%s getent hosts %s", network, printer), "printer.office.test")
	}
	s.ok("node1", "shoal run -d --name other --node node3 --network lan -- sleep 1d")
	defer s.ok("node1", "shoal rm -f other")
	addr, _, _ := strings.Cut(s.task("other").Attachments[0].Addrs[0], "/")
	s.eventually(slow(10*time.Second), func() error {
		return contains(s.on("node1", "shoal", "exec", "on-lan", "getent", "hosts", addr).out, "other.lan.")
	})
}

// moves keeps a replica's address through a drain, and a node that is cut off and returns.
func (s office) moves() {
	s.whoami("dns", 1, "--network lan --network app --ip lan=172.30.0.100 --hostname {{.Task.ID}} "+
		"--constraint node.role==worker")
	defer s.ok("node1", "shoal svc rm dns")
	first := s.only("dns")
	addrs := first.Attachments[0].Addrs
	s.answers(first, s.outsideNetns(), time.Second, addrs...)
	s.drainBesideClients(first.NodeName)
	second := s.only("dns", first.NodeName)
	s.answers(second, s.outsideNetns(), time.Second, addrs...)
	s.answers(second, s.node(first.NodeName), time.Second, addrs...)
	s.ok("node1", "shoal node update --availability active %s", first.NodeName)

	s.must(s.Link(second.NodeName, false))
	third := s.only("dns", second.NodeName)
	s.answers(third, s.outsideNetns(), time.Second, addrs...)
	s.must(s.Link(second.NodeName, true))
	s.eventually(slow(time.Minute), func() error {
		if got, err := fetchFrom(s.outsideNetns(), "172.30.0.100:80", slow(2*time.Second)); !strings.Contains(got, third.ID) {
			s.Fatalf("while the old task's node returns, the LAN gets %q: %v", got, err)
		}
		if left, _ := nl.List(s.node(second.NodeName) + "-task-dns."); len(left) > 0 {
			return fmt.Errorf("%v is still there", left)
		}
		return nil
	})
}

// secondLAN gives nodes a device without an address on the outside's bridge br1. names has its name for each node.
func (s office) secondLAN(names map[string]string) {
	out := s.outsideNetns()
	s.ip(out, "link add br1 type bridge")
	s.ip(out, "link set br1 up")
	for node, name := range names {
		s.ip(out, "link add to-%s master br1 up type veth peer name %s netns %s", node, name, s.node(node))
		s.ip(s.node(node), "link set %s up", name)
	}
}

// TestLANFromConfigs follows the steps of a swarm's users, with Docker's client on each node.
func TestLANFromConfigs(t *testing.T) {
	long(t)
	needContainers(t, "docker")
	s := office{own(t, "lancfg", lab.Options{Nodes: 3, Managers: 1})}
	s.secondLAN(map[string]string{"node2": "ens18", "node3": "enp3s0"})
	s.ip(s.outsideNetns(), "addr add 192.0.2.1/24 dev br1")
	const config = "network create --config-only --subnet 192.0.2.0/24 --gateway 192.0.2.1 -o parent=%s --ip-range %s cfg"
	s.dockerCLI("node1").must(config, "eth1", "192.0.2.64/30")
	manager := s.dockerCLI("node1")
	manager.must("network create -d macvlan --scope swarm --config-from cfg lan")
	manager.prints("swarm/cfg", "network inspect -f {{.Scope}}/{{.ConfigFrom.Network}} lan")
	s.ok("node1", "shoal svc create -d --name web --replicas 2 --network lan --hostname {{.Task.ID}} -- %s/whoami", bin)
	casting(s).says("no node has the config-only network cfg", "shoal svc ps --no-trunc web")
	s.fails("node1", "node node1 lacks device eth1", "shoal run --rm --node node1 --network lan -- true")

	s.dockerCLI("node2").must(config, "ens18", "192.0.2.64/30")
	s.ok("node1", "shoal svc scale web=1") // waits until the managers know of node2's device
	s.ok("node3", "shoal net create --config-only --subnet 192.0.2.0/24 -o parent=enp3s0 --ip-range 192.0.2.128/30 cfg")
	s.ok("node1", "shoal svc scale web=6")
	before := map[int]string{}
	for _, t := range s.running("web") {
		before[t.Slot] = t.Attachments[0].Addrs[0]
		s.answers(t, s.outsideNetns(), time.Second, before[t.Slot])
		s.answers(t, s.node(t.NodeName), time.Second, before[t.Slot])
	}
	s.fails("node2", "is used by network lan", "shoal net rm cfg")

	t.Log("a node's cable is pulled")
	s.ip(s.outsideNetns(), "link set to-node2 down")
	s.eventually(slow(time.Minute), func() error {
		all := s.running("web")
		if len(all) != 6 || slices.ContainsFunc(all, func(t task) bool { return t.NodeName != "node3" }) {
			return fmt.Errorf("the replicas: %+v", all)
		}
		return nil
	})
	moved := s.running("web")
	for _, t := range moved {
		s.answers(t, s.outsideNetns(), time.Second, before[t.Slot])
	}
	t.Log("the last one is pulled, too")
	s.ip(s.outsideNetns(), "link set to-node3 down")
	s.eventually(slow(time.Minute), func() error {
		if r := s.on("node3", "shoal", "doctor"); !strings.Contains(r.out, "device enp3s0 has no link") {
			return fmt.Errorf("doctor says:\n%s", r.out)
		}
		return nil
	})
	s.ok("node1", "shoal svc create -d --name late --network lan -- true")
	s.eventually(slow(time.Minute), func() error {
		if out := s.ok("node1", "shoal svc ps --no-trunc late"); !strings.Contains(out, "no node has the config-only network cfg") {
			return fmt.Errorf("the managers still offer the LAN:\n%s", out)
		}
		return nil
	})
	s.ok("node1", "shoal svc rm late")
	s.ip(s.outsideNetns(), "link set to-node3 up")
	for _, t := range moved {
		s.answers(t, s.outsideNetns(), 5*time.Second, before[t.Slot])
	}
	s.dockerCLI("node2").must("network rm cfg")
	s.fails("node1", "lacks the config-only network cfg", "shoal run --rm --node node2 --network lan -- true")
}

// TestLANInGuest needs ipvlan and VLANs.
func TestLANInGuest(t *testing.T) {
	if !inVM {
		t.Skip("needs the guest's kernel: runs in the guest")
	}
	s := office{own(t, "lanvm", lab.Options{Nodes: 3, Managers: 1, IP: lab.Dual})}
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create --driver ipvlan %s lan", lanFlags)
	s.part("ipvlan replicas", office.replicas)
	s.part("ipvlan beside an overlay", office.besideOverlay)
	s.part("ipvlan moves", office.moves)
	s.part("VLAN", func(s office) {
		out := s.outsideNetns()
		s.ip(out, "link add link br0 name br0.20 up type vlan id 20")
		s.ip(out, "addr add 192.0.2.1/24 dev br0.20")
		s.ok("node1", "shoal net create --driver macvlan --opt parent=ens18.20,eth0.20 --subnet 192.0.2.0/24 iot")
		s.whoami("hub", 1, "--network iot --hostname {{.Task.ID}}")
		hub := s.only("hub")
		s.answers(hub, out, time.Second, hub.Attachments[0].Addrs...)
		s.answers(hub, s.node(hub.NodeName), time.Second, hub.Attachments[0].Addrs...)
		s.ok("node1", "shoal svc rm hub")
		s.eventually(slow(10*time.Second), func() error {
			if links := s.ip(s.node(hub.NodeName), "-br link"); strings.Contains(links, "eth0.20") {
				return fmt.Errorf("the VLAN is left:\n%s", links)
			}
			return nil
		})
	})
}

// TestLANOfASwarm imports a real swarm with a macvlan network, whose replicas still have their addresses.
func TestLANOfASwarm(t *testing.T) {
	long(t)
	pair, _, engines := besideDockerd(t, "lanswarm", 1)
	s, swarm := office{pair}, engines[0]
	swarm.must("swarm init --advertise-addr %s", s.addrOf("node2"))
	swarm.must("network create --config-only --subnet 172.30.0.0/24 --gateway 172.30.0.254 --ip-range 172.30.0.192/29 " +
		"--aux-address nas=172.30.0.193 -o parent=eth0 cfg")
	swarm.must("network create -d macvlan --scope swarm --config-from cfg lan")
	swarm.must("service create -q --no-resolve-image --name web --network lan --publish 8080:80 %s "+
		"sh -c 'echo hello >/index.html; exec busybox httpd -f -h /'", differential.Image)
	theirs := strings.TrimSpace(swarm.must("inspect -f {{.NetworkSettings.Networks.lan.IPAddress}} %s", swarm.must("ps -q")))

	s.ok("node1", "shoal init --advertise-addr %s", s.addrOf("node1"))
	s.ok("node1", "shoal import --apply --from unix://%s/docker.sock", swarm.dir)
	ours := s.only("web").Attachments[0].Addrs[0]
	if ours == theirs || ours == "172.30.0.193" {
		t.Errorf("the replica has %s, and that of the swarm %s", ours, theirs)
	}
	s.answers(task{ID: "hello"}, s.outsideNetns(), 5*time.Second, ours+":80", theirs+":80", "172.30.0.1:8080")

	t.Log("a container owns its network, as Pi-hole does")
	d := s.dockerCLI("node1")
	d.must("run -d --name hole --network lan --ip 172.30.0.53 --mac-address 02:00:00:00:00:53 --cap-add NET_ADMIN %s "+
		"sh -c 'busybox ip addr add 172.30.0.54/24 dev eth0; echo hello >/index.html; exec busybox httpd -f -h /'", differential.Image)
	d.must("network connect default hole")
	s.must(s.KillAgent("node1"))
	s.startAgent("node1")
	s.awaitHealthy()
	s.answers(task{ID: "hello"}, s.outsideNetns(), time.Second, "172.30.0.53:80", "172.30.0.54:80")
	s.answers(task{ID: "hello"}, s.node("node1"), time.Second, "172.30.0.53:80")
	if known := s.ip(s.outsideNetns(), "neigh show 172.30.0.53"); !strings.Contains(known, "02:00:00:00:00:53") {
		t.Errorf("the router knows %s", known)
	}
	d.must("restart -t 0 hole")
	s.answers(task{ID: "hello"}, s.outsideNetns(), time.Second, "172.30.0.53:80")
}
