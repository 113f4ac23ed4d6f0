package integration

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// readdress gives a node the address 172.30.0.last.
func (s site) readdress(node string, last byte) {
	s.Helper()
	s.must(s.Readdress(node, netip.AddrFrom4([4]byte{172, 30, 0, last})))
}

// settled waits until each node sees all nodes ready at the lab's addresses, and web answers everywhere. It wants the
// nodes' IDs to be those given.
func (s site) settled(ids [][2]string) {
	s.Helper()
	var want string
	for _, n := range s.Nodes() {
		want += fmt.Sprintf("%s %s ready\n", n.Name, n.Addr)
	}
	for _, n := range s.Nodes() {
		s.eventually(slow(time.Minute), func() error {
			if r := s.on(n.Name, "shoal", "node", "ls", "--format", "{{.Name}} {{.Address}} {{.Status}}"); r.out != want {
				return fmt.Errorf("%s sees\n%s%swant\n%s", n.Name, r.out, r.err, want)
			}
			return nil
		})
	}
	if now := s.nodeIDs(); !slices.Equal(now, ids) {
		s.Errorf("the nodes were %v, and are %v", ids, now)
	}
	for _, n := range s.Nodes() {
		s.eventually(slow(30*time.Second), func() error {
			if l := s.outsideLoad("-n", "6", "http://"+n.Addr.String()+":8080/"); l.Failed > 0 || len(l.Hosts) != len(s.Nodes()) {
				return fmt.Errorf("the port of %s: %+v", n.Name, l)
			}
			return nil
		})
	}
	s.awaitHealthy()
	s.fromAfar("web", "app")
}

func (s site) webOnEachNode() {
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create --name web --mode global --network app -p 8080:80 -- %s/whoami", bin)
}

// testAnotherAddress: a worker, and then the only manager, get other addresses while they run. They stay the same
// nodes, and keep their tasks.
func testAnotherAddress(t *testing.T, s site) {
	s.webOnEachNode()
	ids, tasks := s.nodeIDs(), s.ok("node1", "shoal svc ps -q web")
	s.ok("node1", "shoal run -d --name c --node node3 --add-host gw:host-gateway -- sleep 1d")
	s.readdress("node3", 33)
	s.settled(ids)
	s.says("shoal exec c getent hosts gw host.shoal.internal", "172.30.0.33 gw 172.30.0.33 host.shoal.internal")
	s.says("shoal exec c dig +short host.shoal.internal", "172.30.0.33")
	s.readdress("node1", 31)
	s.settled(ids)
	if now := s.ok("node1", "shoal svc ps -q web"); now != tasks {
		t.Errorf("the replicas were %s, and are %s", tasks, now)
	}

	// The command for a join has the new address.
	s.ok("node2", "shoal leave")
	_, join, _ := strings.Cut(s.ok("node1", "shoal token show worker"), "\n\n")
	s.ok("node2", "%s", join)
	s.awaitRunning("web", 3)
	ids = s.nodeIDs()

	// Without another address there is one finding.
	s.ok("node2", "ip addr del %s/24 dev eth0", s.addrOf("node2"))
	s.oneCause("node2", "no longer has the address "+s.addrOf("node2"))

	// The manager and a worker move at once, back to where the lab's other tests expect them.
	for i, n := range nodes {
		s.readdress(n, byte(i+1))
	}
	s.settled(ids)
}

// TestManagersChangeAddresses: one manager, then a majority, and then all nodes get other addresses, also while they
// are switched off.
func TestManagersChangeAddresses(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "readdr", lab.Options{Nodes: 4, Managers: 3})
	s.webOnEachNode()
	ids := s.nodeIDs()
	s.readdress(s.leader(), 21)
	s.settled(ids)

	s.readdress("node2", 32)
	s.readdress("node3", 33)
	s.settled(ids)

	// Two machines come back with each other's addresses.
	for _, n := range []string{"node2", "node4"} {
		s.must(s.Kill(t.Context(), n))
	}
	s.readdress("node2", 4)
	s.readdress("node4", 32)
	for _, n := range []string{"node2", "node4"} {
		s.must(s.Start(t.Context(), n))
	}
	s.settled(ids)

	// Now nobody can find anybody.
	s.must(s.PowerOff(t.Context()))
	for i, n := range s.Nodes() {
		s.readdress(n.Name, byte(41+i))
	}
	for _, n := range s.Nodes() {
		s.must(s.Start(t.Context(), n.Name))
	}
	s.awaitDoctorSays("node2", "shoal join --rejoin")
	s.fails("node2", "no manager of this node's cluster answers", "shoal join --rejoin %s", outsideAddr)
	for _, n := range s.Nodes()[1:] {
		if out := s.ok(n.Name, "shoal join --rejoin %s", s.addrOf("node1")); !strings.Contains(out, "found a manager") {
			t.Errorf("join --rejoin: %s", out)
		}
	}
	s.settled(ids)
	for _, n := range s.Nodes() {
		s.restart(n.Name)
	}
	s.settled(ids)
}
