package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// spoil has the switch drop some packets that nodes send, as a card with a broken offload would. It returns a function
// that mends the cards.
func (s site) spoil(match string, nodes ...string) (mend func()) {
	s.Helper()
	rules := ""
	for _, n := range nodes {
		rules += fmt.Sprintf("ip saddr %s udp dport 4789 %s drop; ", s.addrOf(n), match)
	}
	s.switchRun("nft", "table bridge cards { chain spoil { type filter hook prerouting priority 0; "+rules+"}; }")
	return func() { s.switchRun("nft", "delete table bridge cards") }
}

// TestBrokenOffload: a node avoids an offload that loses packets, and doctor and trace name a card that loses all TCP.
func TestBrokenOffload(t *testing.T) {
	t.Parallel()
	s := own(t, "cards", lab.Options{Unencrypted: true, Nodes: 2, Managers: 1, Cards: lab.CardsVeth})
	const size = "20000000"
	download := func(when string) {
		t.Helper()
		// The first request is small. The fast path takes over during the others.
		for _, n := range []string{"100", size, size} {
			if got := s.ok("node1", "shoal exec c curl -sm %.0f -o /dev/null -w %%{size_download} http://web/bytes/%s", slow(15*time.Second).Seconds(), n); got != n {
				t.Fatalf("%s: a download of %s bytes has %s", when, n, got)
			}
		}
	}
	const warning = "device eth0 of node2 spoils offloaded VXLAN packets"

	mend := s.spoil("meta length > 1500", "node2")
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	download("before anybody has run doctor")
	s.wantIn("doctor", s.ok("node2", "shoal doctor"), warning, "ethtool -K eth0 tx off", "ExecStartPre=")
	if out := s.ok("node1", "shoal doctor"); strings.Contains(out, "spoils") {
		t.Errorf("node1's card works, but doctor says:\n%s", out)
	}
	s.wantIn("trace", s.ok("node1", "shoal trace c web:80"), "reaches", warning)
	s.restartAgent("node2")
	download("after a restart of the agent")

	// Doctor's command mends the card, so Shoal needn't.
	s.ok("node2", "ethtool -K eth0 tx off")
	s.eventually(slow(20*time.Second), func() error {
		if out := s.ok("node2", "shoal doctor"); strings.Contains(out, "spoils") {
			return fmt.Errorf("doctor:\n%s", out)
		}
		if out := s.ok("node2", "sh -c 'nsenter --net=$(echo /run/netns/shoal-%s-node2-net-app-*) ethtool -k vx'", s.Name); !strings.Contains(out, "tx-checksumming: on") {
			return fmt.Errorf("the network's device doesn't offload again:\n%s", out)
		}
		return nil
	})
	download("after doctor's command")
	s.ok("node2", "ethtool -K eth0 tx on")
	mend()

	mend = s.spoil("@th,312,8 6", "node1", "node2") // the protocol in the inner header
	for node, other := range map[string]string{"node1": "node2", "node2": "node1"} {
		s.oneCause(node, "TCP over VXLAN fails between "+node+" (device eth0) and "+other)
	}
	if r := s.on("node1", "shoal", "trace", "c", "web:80"); r.code == 0 || !strings.Contains(r.out, "lost: TCP over VXLAN fails") {
		t.Errorf("trace has exit status %d:\n%s%s", r.code, r.out, r.err)
	}
	mend()
	s.awaitHealthy()
	download("after the fault")
}
