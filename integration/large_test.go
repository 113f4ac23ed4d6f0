package integration

import (
	"fmt"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestLargeCluster runs four nodes as a large cluster, and then three as a small one.
func TestLargeCluster(t *testing.T) {
	t.Parallel()
	s := own(t, "lg", lab.Options{Nodes: 4, Managers: 1, AgentEnv: []string{"SHOAL_LARGE_ABOVE=3"}})
	gossips := func(node, want string) {
		t.Helper()
		s.eventually(slow(20*time.Second), func() error {
			if r := s.on(node, "shoal", "doctor"); !strings.Contains(r.out, want) {
				return fmt.Errorf("doctor on %s doesn't say %q:\n%s", node, want, r.out)
			}
			return nil
		})
	}
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app --constraint node.name!=node1 --constraint node.name!=node2")
	gossips("node3", "1 partners, 2 endpoints")
	gossips("node1", "0 partners, 0 endpoints")

	// The first request of a node's first task finds all replicas.
	s.fair("at once", s.parseLoad(s.ok("node1", "shoal run --rm --node node1 --network app -- %s/load -n 20 http://web/", bin)), 2)
	s.ok("node1", "shoal run -d --name c1 --node node2 --network app -- sleep 1d")
	s.ok("node1", "shoal svc update --publish-add 8080:80 web")
	s.fair("by a node without a task", s.outsideLoad("-n", "20", "http://"+s.addrOf("node1")+":8080/"), 2)

	// Without the manager, partners still follow a crash and a dead node.
	serving := func(servers int) {
		t.Helper()
		s.eventually(slow(30*time.Second), func() error {
			r := s.on("node2", "shoal", "exec", "c1", bin+"/load", "-n", "20", "-timeout", "300ms", "http://web/")
			if l := s.parseLoad(r.out); l.Failed > 0 || len(l.Hosts) != servers {
				return fmt.Errorf("want %d servers: %s", servers, r.out)
			}
			return nil
		})
	}
	replica := s.running("web")[0]
	if err := s.KillAgent("node1"); err != nil {
		t.Fatal(err)
	}
	if err := syscall.Kill(replica.Status.PID, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	serving(1)
	serving(2) // its node has started it again
	if err := s.Kill(t.Context(), "node4"); err != nil {
		t.Fatal(err)
	}
	serving(1)
	if err := s.Start(t.Context(), "node1"); err != nil {
		t.Fatal(err)
	}
	serving(2)

	s.ok("node1", "shoal node rm node4")
	s.fair("while the cluster becomes small", s.inTask("c1", "-n 200 http://web/"), 2)
	gossips("node1", "3 nodes, 3 endpoints")
}

// TestWorkersOfALargeClusterFindTheLeader: they wait long for a slow leader, but not for one that
// has been replaced.
func TestWorkersOfALargeClusterFindTheLeader(t *testing.T) {
	long(t)
	for name, lose := range map[string]func(site) error{
		"hangs":    func(s site) error { return syscall.Kill(s.Nodes()[0].PID, syscall.SIGSTOP) },
		"vanishes": func(s site) error { return s.Link("node1", false) },
	} {
		t.Run(name, func(t *testing.T) {
			s := own(t, "lg"+name[:1], lab.Options{Nodes: 4, Managers: 3, AgentEnv: []string{"SHOAL_LARGE_ABOVE=3"}})
			defer func() { _ = syscall.Kill(s.Nodes()[0].PID, syscall.SIGCONT) }()
			s.whoami("web", 1, "--constraint node.name==node4")
			if err := lose(s); err != nil {
				t.Fatal(err)
			}
			s.ok("node2", "shoal svc create -d --name next --constraint node.name==node4 -- sleep 1d")
			// Sooner than the stream's silence or the connection's pings would tell.
			s.eventually(25*time.Second, func() error {
				if out := s.on("node2", "shoal", "svc", "ps", "next").out; !strings.Contains(out, "running") {
					return fmt.Errorf("the worker hasn't started the task:\n%s", out)
				}
				return nil
			})
			if got := s.ok("node2", "shoal svc ps -q web"); len(strings.Fields(got)) != 1 {
				t.Errorf("the worker's task was replaced: %s", got)
			}
		})
	}
}
