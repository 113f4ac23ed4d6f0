package integration

import (
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestFirstHandshakes: a node keeps its replica while its first handshakes of WireGuard are lost. If they never pass,
// the replica is recalled, and says why.
func TestFirstHandshakes(t *testing.T) {
	t.Parallel()
	s := own(t, "shake", lab.Options{Unencrypted: true, Nodes: 3, Managers: 1})
	block := func(node string) {
		s.ok(node, "nft 'table inet cut { chain in { type filter hook input priority 0; udp dport 7947-7948 drop; };"+
			" chain out { type filter hook output priority 0; udp dport 7947-7948 drop; }; }'")
	}
	// The replicas start slowly, as on a busy machine.
	const create = "shoal svc create -d --name %s --replicas 3 --network app -p %d:80 -- sh -c 'sleep 1; exec %s/whoami'"

	block("node2")
	s.ok("node1", "shoal net create --opt encrypted app")
	s.ok("node1", create, "web", 8080, bin)
	s.awaitDoctorSays("node2", "no answer by WireGuard from node1, node3")
	s.ok("node2", "nft delete table inet cut")
	s.awaitRunning("web", 3)
	if on := s.nodesOf("web"); !slices.Equal(on, nodes) || len(s.tasks("web")) != 3 {
		t.Errorf("web runs on %v, want one replica on each node, and none recalled:\n%s", on, s.ok("node1", "shoal svc ps -a --no-trunc web"))
	}

	s.ok("node1", "shoal svc rm web")
	block("node3")
	s.ok("node1", "shoal net rotate-keys")
	s.ok("node1", create, "api", 8081, bin)
	const why = "recalled because node3 can't carry network app: no node answers by WireGuard"
	s.says("shoal svc ps -a --no-trunc api", why)
	s.awaitRunning("api", 3)
	if on := s.nodesOf("api"); slices.Contains(on, "node3") {
		t.Errorf("api runs on %v", on)
	}
	if events := s.ok("node1", "shoal events --since 5m --until 0s"); !strings.Contains(events, why) {
		t.Errorf("the events lack %q:\n%s", why, events)
	}
}
