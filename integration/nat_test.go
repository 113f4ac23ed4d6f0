package integration

import (
	"fmt"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/lab"
)

// behindNAT gives a node of a lab a private address, and its former one to a router
// before it, which translates the one to the other, as clouds do with public addresses.
// What the node itself sends to its public address is lost.
func (s site) behindNAT(node string) (private string) {
	s.Helper()
	var n lab.Node
	for _, x := range s.Nodes() {
		if x.Name == node {
			n = x
		}
	}
	router, underlay := n.Netns+"-nat", "shoal-"+s.Name+"-underlay"
	private = "10.77." + n.Addr.String()[strings.LastIndexByte(n.Addr.String(), '.')+1:] + ".2"
	gateway := strings.TrimSuffix(private, "2") + "1"
	if err := nl.Create(router); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		if err := nl.Remove(router); err != nil {
			s.Error(err)
		}
	})
	port := "nat" + strings.TrimPrefix(node, "node")
	for _, line := range []string{
		"ip -n " + n.Netns + " link del eth0",
		"ip -n " + n.Netns + " link add eth0 type veth peer in0 netns " + router,
		"ip -n " + n.Netns + " addr add " + private + "/24 dev eth0",
		"ip -n " + n.Netns + " link set eth0 up",
		"ip -n " + n.Netns + " route add default via " + gateway,
		"ip -n " + router + " addr add " + gateway + "/24 dev in0",
		"ip -n " + router + " link set in0 up",
		"ip -n " + router + " link add out0 type veth peer " + port + " netns " + underlay,
		"ip -n " + router + " addr add " + n.Addr.String() + "/24 dev out0",
		"ip -n " + router + " link set out0 up",
		"ip -n " + underlay + " link set " + port + " master br0 up",
		"ip -n " + router + " route add default via " + s.Gateway().String(),
		"ip netns exec " + router + " sysctl -qw net.ipv4.ip_forward=1",
		"ip netns exec " + router + " nft add table ip nat",
		"ip netns exec " + router + " nft add chain ip nat in { type nat hook prerouting priority dstnat ; }",
		"ip netns exec " + router + " nft add chain ip nat out { type nat hook postrouting priority srcnat ; }",
		"ip netns exec " + router + " nft add rule ip nat in iifname out0 ip daddr " + n.Addr.String() + " dnat to " + private,
		"ip netns exec " + router + " nft add rule ip nat out oifname out0 ip saddr " + private + " snat to " + n.Addr.String(),
	} {
		w := strings.Fields(line)
		if out, err := exec.Command(w[0], w[1:]...).CombinedOutput(); err != nil {
			s.Fatalf("%s: %v: %s", line, err, out)
		}
	}
	// A router gets its packets with their sums. A NAT would spoil the outer sum of a tunnel whose inner one is still open.
	s.must(nltest.RealChecksums(n.Netns))
	s.must(nltest.RealChecksums(router))
	return private
}

// TestNodesBehindNAT: two managers whose public addresses are made by NATs, and a worker
// between them.
func TestNodesBehindNAT(t *testing.T) {
	s := own(t, "nat", lab.Options{Nodes: 3, NoInit: true})
	private, other := s.behindNAT("node1"), s.behindNAT("node3")
	s.fails("node1", "not one of this machine's", "shoal init --advertise-addr %s --listen-addr 192.0.2.99", s.addrOf("node1"))
	s.ok("node1", "shoal init --advertise-addr %s", s.addrOf("node1"))
	s.ok("node2", "shoal join --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
	s.ok("node3", "shoal join --token %s --advertise-addr %s --listen-addr eth0:2377 %s", s.ok("node1", "shoal token show -q manager"), s.addrOf("node3"), s.addrOf("node1"))
	s.ok("node1", "shoal net create app")
	s.whoami("web", 3, "--network app -p 8140:80")
	for _, n := range []string{"node1", "node2", "node3"} {
		s.fair("a published port of "+n, s.outsideLoad("-n", "30", "http://"+s.addrOf(n)+":8140/"), 3)
	}
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1000")
	for _, n := range []string{"node1", "node2", "node3"} {
		s.eventually(20*time.Second, func() error {
			if r := s.on(n, "shoal", "doctor"); r.code != 0 || strings.Contains(r.out, "warn") {
				return fmt.Errorf("%s: doctor: %s%s", n, r.out, r.err)
			}
			return nil
		})
	}
	for _, at := range []string{private, other, s.addrOf("node3")} {
		if r := s.on("node1", "shoal", "exec", "c", "curl", "-skm3", "https://"+at+":2377/"); r.code != 7 { // refused at once
			t.Errorf("a task reaches the agent at %s: %d %s%s", at, r.code, r.out, r.err)
		}
	}
}
