package integration

import (
	"encoding/json"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/feature/names/process"
	"github.com/shoalnet/shoal/internal/lab"
)

// TestNamesOutliveTheAgent: glibc, musl and Go find services and outside names, whatever happens to their node's agent.
func TestNamesOutliveTheAgent(t *testing.T) {
	t.Parallel()
	namesOutlive(t, "names", 2*time.Second)
}

// TestNamesThroughAMinute is the same with an agent that stays away until the managers have given its node up.
func TestNamesThroughAMinute(t *testing.T) {
	long(t)
	t.Parallel()
	namesOutlive(t, "namesm", time.Minute)
}

// buildLookups builds testdata/lookups for each resolver, and returns the programs by the resolver's name.
func buildLookups(t *testing.T) map[string]string {
	t.Helper()
	dir, programs := t.TempDir(), map[string]string{}
	for name, command := range map[string]string{
		"glibc": "gcc -o %s testdata/lookups.c", "musl": "musl-gcc -static -o %s testdata/lookups.c",
		"go": "go build -o %s ./testdata/lookups",
	} {
		programs[name] = filepath.Join(dir, name)
		args := strings.Fields(fmt.Sprintf(command, programs[name]))
		cmd := exec.CommandContext(t.Context(), args[0], args[1:]...)
		cmd.Env = append(os.Environ(), "CGO_ENABLED=0")
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v: %v: %s; run 'make setup'", args, err, out)
		}
	}
	return programs
}

// nameServer waits until a node has one process that answers names, and returns its ID. It must be another than not.
func (s site) nameServer(n lab.Node, not int) (pid int) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		pids, err := process.PIDs(n.Dir)
		if err != nil || len(pids) != 1 || pids[0] == not {
			return fmt.Errorf("the name servers of %s are %v, want one other than %d: %w", n.Name, pids, not, err)
		}
		pid = pids[0]
		return nil
	})
	return pid
}

func namesOutlive(t *testing.T, name string, absence time.Duration) {
	programs, now := buildLookups(t), filepath.Join(bin, "shoal")
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(now)
	s = own(t, name, lab.Options{Binary: s.Binary})
	s.startOutside(nil, "dnsmasq", "--keep-in-foreground", "--conf-file=", "--pid-file=", "--no-resolv", "--local=/test/",
		"--address=/out.test/192.0.2.1", "--address=/out.test/2001:db8::1", "--user=root")
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node3")
	for resolver, program := range programs {
		// No query is sent twice, so one that is lost or held fails its lookup. Each outside name is new.
		s.ok("node1", "shoal run -d --name %s --node node2 --network app --dns %s --dns-search . --dns-option attempts:1 "+
			"--dns-option timeout:2 -- %s web n%%d.%[1]s.out.test", resolver, outsideAddr, program)
		s.says("shoal logs "+resolver, "begun")
	}
	node2 := func() lab.Node { return s.Nodes()[1] }
	st := &timeline{site: s}
	faults := func() {
		st.note("restart")
		s.restartAgent("node2")

		st.note("upgrade")
		old := s.nameServer(node2(), 0)
		s.install(now)
		s.restartAgent("node2")
		s.nameServer(node2(), old)

		st.note("kill -9")
		s.must(s.KillAgent("node2"))
		time.Sleep(absence / 2)
		s.must(s.Start(t.Context(), "node2"))

		st.note("SIGSTOP")
		s.must(syscall.Kill(node2().PID, syscall.SIGSTOP))
		time.Sleep(absence)
		s.must(syscall.Kill(node2().PID, syscall.SIGCONT))
	}
	faults()
	st.note("the majority is lost")
	others := []string{"node1", "node3"}
	for _, n := range others {
		s.must(s.KillAgent(n))
	}
	faults()
	for _, n := range others {
		s.must(s.Start(t.Context(), n))
	}

	s.says("shoal node ls --format {{.Status}}", "ready ready ready")
	s.whoami("later", 1, "--network app --constraint node.name==node1")
	s.gets("glibc", "http://later/", "host")
	for resolver := range programs {
		s.ok("node1", "shoal stop %s", resolver)
		r := s.on("node1", "shoal", "logs", resolver)
		var got struct {
			Lookups, Failed int
			Longest         float64 `json:"longest_ms"`
		}
		if err := json.Unmarshal([]byte(strings.TrimPrefix(r.out, "begun")), &got); err != nil || got.Failed > 0 || got.Lookups < 50 {
			t.Errorf("%s: %s%s%v\n%s", resolver, r.out, r.err, err, strings.Join(st.log, "\n"))
		}
		t.Logf("%s: %d lookups, the longest took %.0f ms", resolver, got.Lookups, got.Longest)
	}
}

// TestNameServerIsReplaced: the agent replaces a name server that was killed, or that hangs.
func TestNameServerIsReplaced(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node3")
	s.ok("node2", "shoal run -d --name c --network app -- sleep 1d")
	node := s.Nodes()[slices.Index(nodes, "node2")]
	for _, signal := range []syscall.Signal{syscall.SIGKILL, syscall.SIGSTOP} {
		old := s.nameServer(node, 0)
		s.must(syscall.Kill(old, signal))
		s.fair(signal.String(), s.inTask("c", "-n 3 -timeout 20s http://web/"), 1)
		s.nameServer(node, old)
	}
}
