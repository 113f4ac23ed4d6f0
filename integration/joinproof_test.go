package integration

import (
	"fmt"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// dropInput gives a node a firewall with one rule, until the returned function is called.
func (s site) dropInput(node, match string) (mend func()) {
	s.Helper()
	s.ok(node, "nft 'table inet closed { chain in { type filter hook input priority 0; %s drop; }; }'", match)
	return func() { s.ok(node, "nft delete table inet closed") }
}

// isOutside wants a node to be in no cluster, with none of an encrypted one's devices.
func (s site) isOutside(node string) {
	s.Helper()
	s.fails(node, "in no cluster", "shoal node ls")
	if listed := s.ok("node1", "shoal node ls"); strings.Contains(listed, node) {
		s.Errorf("the managers list %s:\n%s", node, listed)
	}
	s.eventually(slow(10*time.Second), func() error {
		if links := s.ok(node, "ip -br link"); strings.Contains(links, "shw") {
			return fmt.Errorf("%s has kept devices:\n%s", node, links)
		}
		return nil
	})
}

// TestJoinProvesEncryption: a join fails while a firewall drops encrypted packets, names the port, and leaves the node as
// it was. A broken third node only causes a warning.
func TestJoinProvesEncryption(t *testing.T) {
	long(t)
	t.Parallel()
	needContainers(t)
	s := own(t, "proof", lab.Options{Nodes: 4, Containers: true, NoInit: true})
	s.loadBox("node3")
	s.ok("node1", "shoal init")
	join := func(role string) string {
		return "join --token " + s.ok("node1", "shoal token show -q %s", role) + " " + s.addrOf("node1")
	}

	mend := s.dropInput("node2", "udp dport 7947-7948")
	s.fails("node2", "no answer by WireGuard from node1: open 7947/udp and 7948/udp", "shoal %s", join("manager"))
	s.isOutside("node2")
	mend()
	s.ok("node2", "shoal %s", join("worker"))

	// A node with containers keeps them.
	docker := s.dockerCLI("node3")
	docker.must("network create mine")
	docker.must("run -d --name own --hostname alone --network mine -p 127.0.0.1:8080:80 box:1")
	const life = "inspect -f '{{.State.Status}} {{.State.Pid}}' own"
	before := docker.must(life)
	works := func() {
		t.Helper()
		docker.comesTo(before, life)
		s.matches("node3", "alone", "curl -sm 2 http://127.0.0.1:8080/")
	}
	mend = s.dropInput("node3", "udp dport 4789")
	docker.refuses("accept 4789/udp on the interfaces shw0, shw1 and shwx", "swarm %s", join("manager"))
	s.isOutside("node3")
	works()
	mend()
	docker.must("swarm %s", join("worker"))
	works()

	s.dropInput("node2", "udp dport 7947-7948")
	if r := s.on("node4", words("shoal "+join("worker"))...); r.code != 0 || !strings.Contains(r.err, "no encrypted answer from node2:") {
		t.Errorf("beside a broken node: %+v", r)
	}
}

// TestJoinProvesEncryptionInLargeCluster: a new node has no partners there, so the managers answer it.
func TestJoinProvesEncryptionInLargeCluster(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "prooflg", lab.Options{Nodes: 3, Managers: 1, AgentEnv: []string{"SHOAL_LARGE_ABOVE=1"}})
	s.ok("node3", "shoal leave")
	mend := s.dropInput("node3", "udp dport 7947-7948")
	join := "shoal join --token " + s.ok("node1", "shoal token show -q worker") + " " + s.addrOf("node1")
	s.fails("node3", "no answer by WireGuard from node1:", "%s", join)
	s.isOutside("node3")
	mend()
	s.ok("node3", "%s", join)
}

// TestNoTunDevice: init and join name what a container lacks, and work once it has that.
func TestNoTunDevice(t *testing.T) {
	t.Parallel()
	agent := site{t, nil}.tempFile("shoal", fmt.Sprintf(`#!/bin/sh
[ "$1" = agent ] || exec %[1]s/shoal "$@"
exec unshare --mount --propagation unchanged sh -ec 'mount --make-rprivate /dev; mount -t tmpfs none /dev/net; exec %[1]s/shoal "$@"' sh "$@"
`, bin))
	if err := os.Chmod(agent, 0o700); err != nil {
		t.Fatal(err)
	}
	s := own(t, "notun", lab.Options{Nodes: 2, NoInit: true, Binary: agent, AgentArgs: []string{"--wireguard", "userspace"}})
	passIn := func(i int) { s.ok("node1", "mknod /proc/%d/root/dev/net/tun c 10 200", s.Nodes()[i].PID) }
	s.fails("node1", "/dev/net/tun can't be opened", "shoal init")
	passIn(0)
	s.ok("node1", "shoal init")
	join := "shoal join --token " + s.ok("node1", "shoal token show -q worker") + " " + s.addrOf("node1")
	s.fails("node2", "/dev/net/tun can't be opened", "%s", join)
	s.isOutside("node2")
	passIn(1)
	s.ok("node2", "%s", join)
}

// TestMTUOfUnencryptedNetwork: an MTU that was chosen for plain VXLAN makes room for WireGuard.
func TestMTUOfUnencryptedNetwork(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create --opt com.docker.network.driver.mtu=1450 app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	s.wantIn("the MTU", s.ok("node1", "shoal exec c cat /sys/class/net/eth0/mtu"), "1390")
	s.ok("node1", "shoal exec c ping -c 1 -w 5 -s 1422 %s", s.running("web")[0].Attachments[0].Addrs[0])
	s.reachedAll("with full packets", s.inTask("c", "-n 30 http://web/"), 1)
}
