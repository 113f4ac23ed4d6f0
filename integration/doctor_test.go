package integration

import (
	"fmt"
	"os"
	"os/exec"
	"regexp"
	"strings"
	"testing"
	"time"
)

// testDoctor makes faults on a manager and a worker. The first line of 'shoal doctor' has to
// name the cause, and the command in it has to mend it.
func testDoctor(t *testing.T, s site) {
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create -q --name web --mode global --network app -- %s/whoami", bin)
	first := func(node, want string) string {
		t.Helper()
		line := ""
		s.eventually(slow(15*time.Second), func() error {
			line, _, _ = strings.Cut(s.on(node, "shoal", "doctor").out, "\n")
			if !regexp.MustCompile(want).MatchString(line) {
				return fmt.Errorf("%s: doctor's first line is %q, want %s", node, line, want)
			}
			return nil
		})
		return line
	}
	mend := func(node, line string) {
		t.Helper()
		m := regexp.MustCompile(`'((?:nft|ip) [^']+)'`).FindStringSubmatch(line)
		if m == nil {
			t.Fatalf("no command in %q", line)
		}
		s.ok(node, "%s", m[1])
	}
	well := func() {
		t.Helper()
		first("node1", "^ok ")
		first("node2", "^ok ")
	}
	well()

	s.ok("node1", "nft add table inet fw")
	s.ok("node1", "nft add chain inet fw in { type filter hook input priority 0 ; }")
	s.ok("node1", "nft add rule inet fw in udp dport 7946 drop")
	first("node2", `^warning +gossip +a firewall probably drops gossip between node2 and node1 .*open 7946/tcp and 7946/udp`)
	mend("node1", first("node1", `^warning +firewall .*port 7946`))
	well()

	s.ok("node2", "ip route add 10.56.1.0/24 dev eth0")
	first("node2", `^warning +subnets +subnet 10.56.1.0/24 of network app overlaps.*another --subnet$`)
	s.ok("node2", "ip route del 10.56.1.0/24 dev eth0")
	s.ok("node1", "shoal svc create -q -d --name lost --constraint node.labels.disk==ssd -- sleep 1000")
	first("node1", `^warning +services +lost has 0 of 1 replicas: no node matches constraint node.labels.disk==ssd`)
	s.ok("node1", "shoal node update --label-add disk=ssd node2")
	well()
}

// testCopiedDisk starts machines with a copy of another's data directory, as cloned virtual
// machines have it. A copy of a node is refused without harm to that node, and can join as another
// one. A copy from before the join is no problem.
func testCopiedDisk(t *testing.T, s site) {
	join := func(node string) {
		t.Helper()
		s.ok(node, "shoal join --token %s %s", strings.TrimSpace(s.ok("node1", "shoal token show -q worker")), s.addrOf("node1"))
	}
	clone := func(from, to string) {
		t.Helper()
		s.ok(to, "shoal leave --force")
		if err := s.KillAgent(to); err != nil {
			t.Fatal(err)
		}
		if err := os.RemoveAll(s.dataDir(to)); err != nil {
			t.Fatal(err)
		}
		if out, err := exec.Command("cp", "-a", s.dataDir(from), s.dataDir(to)).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		if err := s.Start(t.Context(), to); err != nil {
			t.Fatal(err)
		}
	}
	ready := func(want int) {
		t.Helper()
		s.eventually(slow(10*time.Second), func() error {
			if out := s.on("node1", "shoal", "node", "ls", "--format", "{{.Name}} {{.Status}}").out; strings.Count(out, " ready\n") != want || strings.Count(out, "\n") != want {
				return fmt.Errorf("want %d ready nodes:\n%s", want, out)
			}
			return nil
		})
	}
	clone("node2", "node3")
	ready(2)
	s.eventually(slow(10*time.Second), func() error {
		line, _, _ := strings.Cut(s.on("node3", "shoal", "doctor").out, "\n")
		if want := `^problem +cluster .*node node2 joined with the address \S+, which this machine doesn't have: .*copy of another node's, run 'shoal leave --force' here and join again`; !regexp.MustCompile(want).MatchString(line) {
			return fmt.Errorf("doctor's first line is %q, want %s", line, want)
		}
		return nil
	})
	s.ok("node3", "shoal leave --force")
	ready(2)
	join("node3")
	ready(3)

	s.ok("node2", "shoal leave")
	clone("node2", "node3")
	join("node2")
	join("node3")
	ready(3)
}
