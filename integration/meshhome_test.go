package integration

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// atHome is a server, node1, with two machines behind a home's router, and a second server.
type atHome struct{ site }

func (s atHome) part(name string, run func(atHome)) {
	s.T.Run(name, func(t *testing.T) { run(atHome{site{t, s.Lab}}) })
}

// matches waits until the output of a command on a node matches.
func (s site) matches(node, pattern, line string, args ...any) (out string) {
	s.Helper()
	line = fmt.Sprintf(line, args...)
	s.eventually(slow(45*time.Second), func() error {
		r := s.on(node, words(line)...)
		if out = r.out + r.err; !regexp.MustCompile(pattern).MatchString(out) {
			return fmt.Errorf("%s on %s: want %q:\n%s", line, node, pattern, out)
		}
		return nil
	})
	return out
}

// serveWhoami runs that program in a namespace, until the test ends.
func (s site) serveWhoami(netns string, args ...string) {
	s.Helper()
	cmd := exec.CommandContext(context.Background(), bin+"/whoami", args...)
	s.must(nl.Do(netns, cmd.Start))
	s.Cleanup(func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	})
}

// sees waits until whoami answers a client at an address, and names the client so.
func (s site) sees(netns, addr, client string) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		got, err := fetchFrom(netns, addr, slow(time.Second))
		return errors.Join(err, contains(got, `"client":"`+client))
	})
}

// isRefused waits until a client's connections to an address are refused at once.
func (s site) isRefused(netns, addr string) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		_, err := fetchFrom(netns, addr, slow(time.Second))
		return contains(fmt.Sprint(err), "connection refused")
	})
}

func TestMeshAtHome(t *testing.T) {
	long(t)
	s := atHome{own(t, "athome", lab.Options{Nodes: 4, Managers: 1, Mesh: true, Public: true,
		Sites: []lab.Site{{Name: "home", Nodes: []string{"node2", "node3"}, Range: netip.MustParsePrefix("10.0.1.0/24")}}})}
	s.matches("node1", `node2 .*node3: LAN`, "shoal node ls -o wide --no-trunc")
	s.ok("node1", "shoal net create app")
	if out := s.ok("node1", "shoal net inspect app"); strings.Contains(out, "10.0.1.0/24") {
		t.Fatalf("the network has the home's subnet:\n%s", out)
	}
	s.whoami("web", 1, "--network app -p 8080:80 --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	s.part("hosts", atHome.hosts)
	s.part("a NAS", atHome.nas)
	s.part("another VPN", atHome.vpn)
	s.part("firewalls", atHome.firewalls)
	s.part("lossy UDP", atHome.lossy)
}

// hosts keeps a task on the server from a program of a machine at home.
func (s atHome) hosts() {
	task := casting(s).netns("c")
	s.serveWhoami(s.NodeList[1].Netns, "-http", ":2222", "-udp", ":2222", "-tcp", "")
	s.sees(s.NodeList[0].Netns, "240.85.0.2:2222", "240.85.0.1")
	s.isRefused(task, "240.85.0.2:2222")
	if s.askByUDP(task, netip.MustParseAddrPort("240.85.0.2:2222"), slow(200*time.Millisecond)) == nil {
		s.Error("the task reaches the host by UDP")
	}
	s.sees(task, "240.85.0.2:8080", "240.85.64.1")
	s.matches("node1", "isolat", "shoal trace c 240.85.0.2:2222")
	s.matches("node1", "reaches web.1", "shoal trace c 240.85.0.2:8080")
	s.ok("node1", "shoal svc update --route-add http://shop.example.com:80 web")
	s.matches("node1", `"client"`, "shoal exec c curl -sm 2 -H Host:shop.example.com http://240.85.0.2/")
}

// nas publishes a server of the home's LAN at the rented server.
func (s atHome) nas() {
	router, task := "shoal-"+s.Name+"-site-home", casting(s).netns("c")
	s.serveWhoami(router, "-http", "10.0.1.1:9000", "-udp", "10.0.1.1:9000", "-tcp", "")
	s.serveWhoami(router, "-http", "10.0.1.1:9001", "-udp", "", "-tcp", "")
	s.serveWhoami(router, "-http", "10.0.1.1:9002", "-udp", "", "-tcp", "")
	s.ok("node1", "nft add table ip watch { chain out { type filter hook postrouting priority 0 ; ip daddr 10.0.1.1 counter ; } ; }")
	defer s.ok("node1", "nft delete table ip watch")
	s.ok("node1", "shoal net create store")
	s.ok("node1", "shoal net connect store c")
	s.ok("node1", "shoal svc create --name nas --network store --backend 10.0.1.1:9000,9001 --backend-constraint node.ip==10.0.1.0/24")
	defer s.ok("node1", "shoal svc rm nas")
	vip := s.ok("node1", "shoal exec c dig +short nas")
	s.sees(task, vip+":9000", "10.0.1.")
	s.sees(task, vip+":9001", "10.0.1.")
	s.isRefused(task, vip+":9002")
	s.must(s.askByUDP(task, netip.MustParseAddrPort(vip+":9000"), slow(2*time.Second)))
	s.matches("node1", "reaches backend 10.0.1.1:9000,9001 from node[23]", "shoal trace c nas:9001")
	s.matches("node1", "has no such port", "shoal trace c nas:9002")

	s.ok("node1", "shoal svc update --publish-add 9100:9001 --route-add http://nas.example.com:9000 nas")
	port := s.addrOf("node1") + ":9100"
	s.sees(s.outsideNetns(), port, "10.0.1.")
	if l := s.outsideLoad("-n", "4", "-host", "nas.example.com", "http://"+s.addrOf("node1")+"/"); l.Failed > 0 {
		s.Errorf("the route: %+v", l)
	}
	for lost, other := range map[int]string{1: "10.0.1.3", 2: "10.0.1.2"} {
		name := s.NodeList[lost].Name
		s.ok(name, "ip route add unreachable 10.0.1.1/32")
		s.sees(s.outsideNetns(), port, other)
		s.sees(task, vip+":9000", other)
		s.ok(name, "ip route del unreachable 10.0.1.1/32")
	}
	s.matches("node1", "packets 0 ", "nft list table ip watch")
	s.ok("node1", "shoal svc update -d --backend-constraint-add node.labels.site==none nas")
	s.matches("node1", "down +no node that is up meets", "shoal svc ps nas")
	s.isRefused(s.outsideNetns(), port)
}

// vpn gives node2 the rules of an exit node. The VPN itself leads nowhere.
func (s atHome) vpn() {
	s.ok("node2", "sh -ec 'ip link add wg0 type veth peer wg1; ip link set wg0 up; ip link set wg1 up; ip route add default dev wg0 table 52;"+
		"ip route add throw 10.0.1.0/24 table 52; ip route add throw 203.0.113.0/24 table 52; ip rule add pref 1 lookup 52'")
	defer s.ok("node2", "sh -c 'ip rule del pref 1; ip rule del pref 1; ip link del wg0'")
	s.ok("node2", "ping -c 1 -W 5 240.85.0.3")
	s.fair("beside the VPN", s.inTask("c", "-n 3 http://web/"), 1)
	s.matches("node2", `the routing rule "1: lookup 52"`, "shoal doctor")
}

// firewalls closes the second server, and then a machine at home.
func (s atHome) firewalls() {
	const policy = "nft add table inet fw { chain in { type filter hook input priority 0 ; policy drop ; iifname lo accept ; " +
		"ct state established,related accept ; %s } ; }"
	s.matches("node1", `node4 .*203.0.113.4:2377`, "shoal node ls -o wide")
	s.ok("node4", "shoal leave")
	s.ok("node4", policy, "iifname shmesh accept ;")
	s.ok("node4", "shoal join --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
	if out := s.matches("node4", `can't be a relay.*\s+.*open 2377/udp and 2377/tcp`, "shoal doctor"); strings.Contains(out, "4789") {
		s.Errorf("doctor speaks of VXLAN's port:\n%s", out)
	}
	if out := s.ok("node1", "shoal node ls -o wide"); strings.Contains(out, "203.0.113.4:2377") {
		s.Errorf("the closed server is a relay:\n%s", out)
	}
	s.ok("node4", "nft add rule inet fw in udp dport 2377 accept")
	s.matches("node1", `node4 .*203.0.113.4:2377`, "shoal node ls -o wide")

	s.ok("node2", policy, "udp dport 2377 accept ;")
	defer s.ok("node2", "nft delete table inet fw")
	if out := s.matches("node1", "accept what comes from device shmesh", "shoal doctor"); strings.Contains(out, "and of the network") {
		s.Errorf("doctor advises to open a port to the outside:\n%s", out)
	}
	out := s.matches("node2", "no rule accepts device shmesh", "shoal doctor")
	s.ok("node2", "sh -c '%s'", regexp.MustCompile(`accept it with '([^']+)'`).FindStringSubmatch(out)[1])
	s.matches("node2", "the host's rules don't block Shoal", "shoal doctor")
	s.awaitHealthy()
}

// lossy has the home's line lose a quarter of its UDP packets.
func (s atHome) lossy() {
	router := exec.CommandContext(s.Context(), "ip", "netns", "exec", "shoal-"+s.Name+"-site-home", "nft",
		"add table ip lossy { chain through { type filter hook forward priority 0; meta l4proto udp numgen random mod 4 0 drop; }; }")
	s.must(router.Run())
	s.eventually(slow(time.Minute), func() error {
		s.on("node1", "shoal", "exec", "c", "curl", "-sm", "1", "http://web/")
		out := s.ok("node1", "shoal node ls -o wide --no-trunc")
		if !regexp.MustCompile(`node2 .*node1: TCP.*UDP between them loses`).MatchString(out) || !strings.Contains(out, "node2: TCP") {
			return errors.New(out)
		}
		return nil
	})
	s.fair("beside the loss", s.inTask("c", "-n 50 http://web/"), 1)
}

// TestRelayBehindACloudsNAT gives the only manager another public address, as a cloud does after a stop.
func TestRelayBehindACloudsNAT(t *testing.T) {
	long(t)
	s := own(t, "meshcloud", lab.Options{Nodes: 2, NoInit: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node2"}}}})
	private := s.behindNAT("node1")
	s.outsideOK("ip link set nat1 down; ip link set nat1 name node1 up") // the lab plugs that cable in at each start
	s.ok("node1", "shoal init --mesh --advertise-addr %s", s.addrOf("node1"))
	s.ok("node2", "shoal join --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
	s.fails("node2", "run it on one of node1", "shoal net create app")

	const moved = "203.0.113.111"
	s.must(s.Kill(t.Context(), "node1"))
	s.must(exec.CommandContext(t.Context(), "ip", "netns", "exec", s.NodeList[0].Netns+"-nat", "sh", "-ec", fmt.Sprintf(
		"ip addr flush dev out0; ip addr add %[1]s/24 dev out0; ip route add default via %[3]s; nft flush chain ip nat in; "+
			"nft flush chain ip nat out; nft add rule ip nat in ip daddr %[1]s dnat to %[2]s; "+
			"nft add rule ip nat out ip saddr %[2]s masquerade; conntrack -F", moved, private, s.Gateway())).Run())
	start := func() { // the lab gives the machine its own address again
		s.startAgent("node1")
		s.ok("node1", "sh -ec 'ip addr del %s/24 dev eth0; ip route replace default via %s1'", s.addrOf("node1"), strings.TrimSuffix(private, "2"))
	}
	start()
	s.ok("node2", "shoal join --rejoin %s", moved)
	s.matches("node1", "restart the agent with --advertise-addr "+moved, "shoal doctor")
	s.Args = append(s.Args, "--advertise-addr", moved)
	s.must(s.KillAgent("node1"))
	start()
	s.matches("node1", " "+moved+`\s*$`, "shoal token show worker")
	s.matches("node1", "a relay at "+moved, "shoal doctor")
	s.awaitHealthy()
}
