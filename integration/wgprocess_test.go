package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/wireguard"
)

// wireGuardProcess waits until a node has one process of WireGuard, and returns its ID. It must be another than not.
func (s site) wireGuardProcess(n lab.Node, not int) (pid int) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		pids, err := wireguard.PIDs(n.Dir)
		if err != nil || len(pids) != 1 || pids[0] == not {
			return fmt.Errorf("the processes of WireGuard on %s are %v, want one other than %d: %w", n.Name, pids, not, err)
		}
		pid = pids[0]
		return nil
	})
	return pid
}

// TestWireGuardProcess follows WireGuard in userspace through its life. A connection outlasts all of it, and the underlay
// never sees a plain packet.
func TestWireGuardProcess(t *testing.T) {
	t.Parallel()
	now := filepath.Join(bin, "shoal")
	first := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	first.install(now)
	s := casting{own(t, "wgproc", lab.Options{Unencrypted: true, Nodes: 2, Binary: first.Binary,
		AgentArgs: []string{"--wireguard", "userspace"}})}
	plain, vxlan, _ := s.tap(overheard, false)
	s.ok("node1", "shoal net create --opt encrypted app")
	s.ok("node1", "shoal run -d --name server --node node2 --network app -- %s/whoami", bin)
	s.ok("node1", "shoal run -d --name c1 --node node1 --network app -- sleep 1d")
	s.says("WireGuard in userspace", "shoal info")
	s.says("WireGuard in userspace", "shoal doctor")
	server := s.firstAddr("c1", "ahostsv4", "server")
	answers := func() {
		t.Helper()
		s.eventually(slow(8*time.Second), func() error { // a session that was lost silently would take 15 s
			if l := s.inTask("c1", "-n 1 -timeout 1s http://%s/", server); l.OK == 0 {
				return fmt.Errorf("%+v", l)
			}
			return nil
		})
	}
	answers()
	stop := s.chatter(s.netns("c1"), server+":9000", overheard)
	node2 := s.Nodes()[1]
	keys := func() string {
		_, after, found := strings.Cut(s.ok("node1", "shoal node inspect node2"), `"public"`)
		if !found {
			t.Fatal("node2 has no key")
		}
		return after[:50]
	}
	pid, key := s.wireGuardProcess(node2, 0), keys()
	if status, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid)); err != nil ||
		!strings.Contains(string(status), fmt.Sprintf("Uid:\t%d\t", reserved.WireGuardUser)) {
		t.Errorf("the process keeps its privileges: %v\n%s", err, status)
	}

	s.must(s.KillAgent("node2"))
	answers()
	s.startAgent("node2")
	s.ok("node1", "shoal run --rm --node node2 --network app -- true")
	if adopted := s.wireGuardProcess(node2, 0); adopted != pid {
		t.Errorf("the next agent has replaced process %d by %d", pid, adopted)
	}

	for _, fault := range []struct {
		name string
		do   func()
	}{
		{"kill -9", func() { s.must(syscall.Kill(pid, syscall.SIGKILL)) }},
		{"a deleted device", func() { s.ok("node2", "ip link del shw1") }},
		{"an upgrade", func() { s.install(now); s.restartAgent("node2") }},
	} {
		fault.do()
		began := time.Now()
		pid = s.wireGuardProcess(node2, pid)
		answers()
		if t.Logf("%s: requests are answered after %s", fault.name, time.Since(began).Round(time.Millisecond)); keys() != key {
			t.Errorf("after %s the node has another key", fault.name)
		}
	}
	stop()

	// With the agent, the key is gone too.
	line := s.line("c1", server, 9000)
	defer line.close()
	line.say("before")
	s.must(s.KillAgent("node2"))
	s.must(syscall.Kill(pid, syscall.SIGKILL))
	if l := s.inTask("c1", "-n 1 -timeout 500ms http://%s/", server); l.OK > 0 {
		t.Error("a request is answered without WireGuard")
	}
	s.startAgent("node2")
	answers()
	line.say(overheard)
	if p, v := plain.Load(), vxlan.Load(); p+v > 0 {
		t.Errorf("the underlay saw %d readable packets, and %d of VXLAN", p, v)
	}

	s.ok("node2", "shoal leave --force")
	s.eventually(slow(10*time.Second), func() error {
		pids, err := wireguard.PIDs(node2.Dir)
		if links := s.ok("node2", "ip -br link"); err != nil || len(pids) > 0 || strings.Contains(links, reserved.DevWireGuard) {
			return fmt.Errorf("after leave there are the processes %v (%w) and the devices\n%s", pids, err, links)
		}
		return nil
	})
}
