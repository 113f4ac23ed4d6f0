package integration

import (
	"net/netip"
	"regexp"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestMeshFollowsRoutes has two servers, node1 and node2, and two machines at home.
func TestMeshFollowsRoutes(t *testing.T) {
	long(t)
	s := atHome{own(t, "meshroutes", lab.Options{Nodes: 4, NoInit: true, Public: true,
		Sites: []lab.Site{{Name: "home", Nodes: []string{"node3", "node4"}}}})}
	inside := s.behindNAT("node2")
	s.ok("node1", "shoal init --mesh --advertise-addr %s", s.addrOf("node1"))
	token := s.ok("node1", "shoal token show -q worker")
	for node, flags := range map[string]string{"node2": "--advertise-addr " + s.addrOf("node2"), "node3": "", "node4": ""} {
		s.ok(node, "shoal join %s --token %s %s", flags, token, s.addrOf("node1"))
	}
	s.part("a VPN's route", atHome.divertedLAN)
	s.part("a new public address", func(s atHome) { s.newPublicAddress(inside) })
	s.part("a private network", atHome.privateNetwork)
	s.part("no link", func(s atHome) {
		s.ok("node4", "ip link set eth0 down")
		s.matches("node4", "node4 has no link with an address", "shoal doctor")
	})
}

func (s atHome) divertedLAN() {
	s.awaitWay("node1", "node3", "node4", "lan", "")
	node := s.NodeList[2].Netns
	s.inNetns(node, "ip tuntap add tailscale0 mode tun; ip link set tailscale0 up; "+
		"ip rule add pref 5270 lookup 52; ip route add 192.168.1.0/24 dev tailscale0 table 52")
	s.awaitWay("node1", "node3", "node4", "relay", "a route on node3")
	s.awaitWay("node1", "node4", "node3", "relay", "a route on node3")
	advice := regexp.MustCompile(`"192.168.1.0/24 dev tailscale0 table 52".*with '([^']+)'`)
	s.inNetns(node, "%s", advice.FindStringSubmatch(s.matches("node3", advice.String(), "shoal doctor"))[1])
	s.awaitWay("node1", "node3", "node4", "lan", "")
	s.doctorOmits("node3", "tailscale0")
}

// newPublicAddress changes the address of node2's NAT while the node runs.
func (s atHome) newPublicAddress(inside string) {
	const moved = "203.0.113.111"
	s.matches("node1", `node2 .*203.0.113.2:2377`, "shoal node ls -o wide")
	s.inNetns(s.NodeList[1].Netns+"-nat", "ip addr flush dev out0; ip addr add %[1]s/24 dev out0; ip route add default via %[3]s; "+
		"nft flush chain ip nat in; nft flush chain ip nat out; nft add rule ip nat in ip daddr %[1]s dnat to %[2]s; "+
		"nft add rule ip nat out ip saddr %[2]s masquerade; conntrack -F", moved, inside, s.Gateway())
	s.matches("node1", `node2 .*`+moved+":2377", "shoal node ls -o wide")
	s.matches("node2", "restart the agent with --advertise-addr "+moved, "shoal doctor")
}

// privateNetwork connects the servers by single addresses and a route, with a smaller MTU than their uplinks have.
func (s atHome) privateNetwork() {
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app -p 8080:80 --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	line := s.echoFrom("node1", "c", "web")
	uses := func(prefix string) {
		s.Helper()
		s.eventually(slow(time.Minute), func() error { return contains(s.awaitWay("node1", "node1", "node2", "direct", "").Addr, prefix) })
		line.echo(100_000)
	}
	s.ok("node1", "ip link add ens10 type veth peer ens10 netns %s", s.NodeList[1].Netns)
	for i, n := range s.NodeList[:2] {
		s.inNetns(n.Netns, "ip link set ens10 mtu 1450 up; ip addr add 10.99.0.%d/32 dev ens10; ip route add 10.99.0.0/16 dev ens10", i+1)
	}
	uses("10.99.0.2")
	s.matches("node1", `mtu 13\d\d`, "ip link show shmesh")
	line.echo(100_000)
	s.awaitHealthyOn("node1")
	vip := netip.MustParseAddr(s.ok("node1", "shoal exec c dig +short web"))
	s.eventually(slow(10*time.Second), func() error {
		return s.askByUDP(casting(s).netns("c"), netip.AddrPortFrom(vip, 9000), slow(time.Second))
	})
	s.matches("node1", "reaches web.1", "shoal trace c 10.99.0.2:8080")
	s.matches("node1", "^refused after node1: .* leaves by eth0 for 192.168.1.2", "shoal trace c 192.168.1.2:8080")
	s.ok("node1", "ip link del ens10")
	uses("203.0.113.")
}
