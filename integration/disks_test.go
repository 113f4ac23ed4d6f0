package integration

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// withDisks returns a lab whose data directories are on disks of their own.
func withDisks(t *testing.T, name string, nodes, managers int) site {
	if err := lab.CanHaveDisks(); err != nil {
		t.Skip(err)
	}
	return own(t, name, lab.Options{Nodes: nodes, Managers: managers, DiskBytes: 128 << 20})
}

// prints waits until a command on a node prints a text.
func (s site) prints(node, line, want string) {
	s.Helper()
	s.eventually(slow(time.Minute), func() error {
		if r := s.on(node, strings.Fields(line)...); !strings.Contains(r.out+r.err, want) {
			return fmt.Errorf("%s on %s doesn't say %q:\n%s%s", line, node, want, r.out, r.err)
		}
		return nil
	})
}

// TestLeadersDiskFails harms the disk of each leader in turn. Changes go on at every manager, and so does a single writer.
func TestLeadersDiskFails(t *testing.T) {
	t.Parallel()
	s := withDisks(t, "itldisk", 3, 3)
	s.ok("node1", "shoal svc create --name db --single-writer --constraint node.name==node1 -- sleep 1000")
	writer := s.running("db")[0].ID
	for i, c := range []struct {
		says       string
		harm, mend func(node string) error
	}{
		{"stalls", s.StallDisk, s.ResumeDisk},
		{"is full", s.FillDisk, s.FreeDisk},
		{"is read-only", s.BreakDisk, nil},
	} {
		old, began := s.leader(), time.Now()
		s.must(c.harm(old))
		for _, n := range s.Nodes() {
			s.ok(n.Name, "shoal net create %s-%d", n.Name, i)
		}
		s.eventually(slow(20*time.Second), func() error {
			if s.leader() == old {
				return fmt.Errorf("%s leads, though its disk %s", old, c.says)
			}
			return nil
		})
		t.Logf("the disk of %s %s: another leader and three changes after %s", old, c.says, time.Since(began).Round(100*time.Millisecond))
		for _, n := range s.Nodes() {
			s.prints(n.Name, "shoal doctor", "the disk of "+s.dataDir(old)+" "+c.says)
		}
		time.Sleep(time.Until(began.Add(26 * time.Second))) // a writer without renewals would be killed by now
		if now := s.running("db"); len(now) != 1 || now[0].ID != writer {
			t.Fatalf("the writer was %s, and is %+v", writer, now)
		}
		if c.mend != nil {
			s.must(c.mend(old))
			s.prints(old, "shoal doctor", "the agent's state is kept in")
		}
	}
}

// TestWorkersDiskStalls: its programs run on, however much they print, and new replicas start elsewhere.
func TestWorkersDiskStalls(t *testing.T) {
	t.Parallel()
	s := withDisks(t, "itwdisk", 2, 1)
	s.ok("node1", "shoal svc create --name loud --constraint node.name==node2 -- sh -c '%s'", "while :; do seq 10000; sleep 0.1; done")
	s.ok("node1", "shoal svc create --name db --single-writer --constraint node.name==node2 -- sleep 1000")
	s.whoami("web", 2, "")
	s.must(s.StallDisk("node2"))
	began := time.Now()
	s.ok("node1", "shoal svc scale web=6")
	t.Logf("scaled after %s:\n%s", time.Since(began).Round(100*time.Millisecond), s.ok("node1", "shoal svc ps web"))
	if on := s.nodesOf("web"); len(slices.DeleteFunc(on, func(n string) bool { return n != "node2" })) != 1 {
		t.Errorf("web runs on %s", s.nodesOf("web"))
	}
	s.prints("node1", "shoal svc ps loud", "its output is being lost: the disk stalls")
	s.prints("node1", "shoal doctor", "on node2, the disk of")
	s.prints("node2", "shoal doctor", s.dataDir("node2")+" stalls")

	// A single writer can leave, though its files can't be cleared away.
	s.ok("node1", "shoal svc update --constraint-rm node.name==node2 --force db")
	s.ok("node1", "shoal svc create -d --name pinned --constraint node.name==node2 -- sleep 1000")
	s.prints("node1", "shoal svc ps pinned", "waits for its node: the disk of")
	s.must(s.ResumeDisk("node2"))
	s.prints("node1", "shoal svc ls -f name=pinned", "1/1")
	s.prints("node2", "grep -rh kept: "+s.dataDir("node2")+"/tasks", "lines of output could not be kept: the disk stalls")
	s.awaitHealthy()

	// The only manager refuses changes, and still answers.
	s.must(s.StallDisk("node1"))
	s.prints("node1", "shoal node ls", s.dataDir("node1")+" stalls")
	s.fails("node1", s.dataDir("node1")+" stalls", "shoal net create never")
	s.prints("node1", "shoal doctor", s.dataDir("node1")+" stalls")
	s.must(s.ResumeDisk("node1"))
	s.awaitHealthy()
	s.ok("node1", "shoal net create later")
}

// TestManagerInstalledAgain: the leader's machine joins with its name and address, and is a manager again.
func TestManagerInstalledAgain(t *testing.T) {
	t.Parallel()
	s := own(t, "itagain", lab.Options{Nodes: 3, Managers: 3})
	token := s.ok("node1", "shoal token show -q manager")
	s.must(s.Reinstall(t.Context(), "node1"))
	s.ok("node1", "shoal join --token %s --advertise-addr %s %s", token, s.addrOf("node1"), s.addrOf("node2"))
	s.must(s.Kill(t.Context(), "node3"))
	s.ok("node1", "shoal net create voted")
	if list := s.ok("node1", "shoal node ls"); strings.Count(list, "node1") != 1 {
		t.Errorf("node ls:\n%s", list)
	}
}
