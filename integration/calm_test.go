package integration

import (
	"context"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	driver "github.com/shoalnet/shoal/internal/feature/docker/engine"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/calm"
)

// staysCalm wants each agent that runs to use less than a tenth of a core.
func (s site) staysCalm(while string) {
	s.Helper()
	pids := map[string]int{}
	for _, n := range s.Nodes() {
		if n.PID != 0 {
			pids[n.Name] = n.PID
		}
	}
	shares, err := calm.Await(s.Context(), pids)
	if err != nil {
		s.Fatalf("while %s: %v", while, err)
	}
	s.Logf("while %s: %s", while, shares)
}

// must fails the test after an error of the lab.
func (s site) must(err error) {
	s.Helper()
	if err != nil {
		s.Fatal(err)
	}
}

// trickle has a task ask for a new external name twice a second, until the test ends.
func (s site) trickle(task string) {
	s.Helper()
	c := s.nameServerOf(task)
	ctx, cancel := context.WithCancel(s.Context())
	var wg sync.WaitGroup
	wg.Go(func() {
		for i := 0; sleep.For(ctx, 500*time.Millisecond); i++ {
			_ = c.WriteMsg(externalQuery(i)) // the answers are of no interest
		}
	})
	s.Cleanup(func() {
		cancel()
		wg.Wait()
	})
}

// brokenEngine listens like Docker Engine, and closes each connection. It counts them.
func brokenEngine(t *testing.T) (net.Listener, *atomic.Int64) {
	ln, err := net.Listen("unix", filepath.Join(t.TempDir(), "d.sock"))
	if err != nil {
		t.Fatal(err)
	}
	ln.(*net.UnixListener).SetUnlinkOnClose(false) // the socket then refuses, like a killed Engine's
	var calls atomic.Int64
	var wg sync.WaitGroup
	wg.Go(func() {
		for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
			calls.Add(1)
			c.Close()
		}
	})
	t.Cleanup(func() {
		ln.Close()
		wg.Wait()
	})
	return ln, &calls
}

// TestAgentsStayCalm while more and more is unreachable. Where it can, each thing fails in both
// ways: it keeps silent, and it refuses at once.
func TestAgentsStayCalm(t *testing.T) {
	long(t)
	t.Parallel()
	const silentRegistry = silentAddr + ":5000"
	image := web(t, "amd64", "one").archive(t, "web:1")
	engine, calls := brokenEngine(t)
	s := own(t, "calm", lab.Options{Nodes: 3, Managers: 2, Containers: true,
		AgentArgs: []string{"--docker-engine", "unix://" + engine.Addr().String(), "--insecure-registry", silentRegistry, "--insecure-registry", dead}})
	t.Cleanup(func() {
		for _, n := range s.Nodes() {
			_ = os.Remove(filepath.Join(driver.PluginDir, n.Netns+".sock"))
		}
	})
	s.silence(silentAddr)
	s.ok("node1", "shoal net create app")
	s.whoami("plain", 3, "--network app -p 8080:80")
	s.ok("node3", "shoal image load -i %s", image)
	s.ok("node1", "shoal svc create --name boxed --network app --constraint node.name==node3 web:1")
	// The second resolver has a closed port, and no machine has the address of the third.
	for i, resolver := range []string{silentAddr, outsideAddr, "172.30.0.99"} {
		s.ok("node1", "shoal run -d --name c%d --node node%d --network app --dns %s -- sleep 1000", i, i+1, resolver)
		s.trickle(fmt.Sprint("c", i))
	}
	for i, registry := range []string{silentRegistry, dead} {
		s.ok("node1", "shoal svc create -d --no-resolve-image --name pull%d --mode global %s/web:1", i, registry)
	}
	// A resolver is treated differently once it is known to be silent.
	s.eventually(time.Minute, func() error {
		if out := s.on("node1", "shoal", "doctor").out; !strings.Contains(out, "resolver "+silentAddr) || calls.Load() == 0 {
			return fmt.Errorf("Docker Engine got %d calls, and doctor says:\n%s", calls.Load(), out)
		}
		return nil
	})
	s.staysCalm("resolvers, registries and Docker Engine fail")

	engine.Close()
	s.must(syscall.Kill(s.Containerd, syscall.SIGSTOP))
	t.Cleanup(func() { s.must(s.StartContainerd(context.Background())) }) // it removes the containers
	kill := sync.OnceFunc(func() { s.must(s.KillContainerd()) })
	t.Cleanup(kill)
	s.ok("node1", "shoal svc scale -d boxed=2")
	s.outsideRule("bridge", "forward", "udp dport 4789 drop")
	s.staysCalm("containerd hangs and VXLAN is blocked")

	kill()
	s.ok("node1", "shoal svc rm boxed")
	s.staysCalm("containerd is dead")

	s.must(s.KillAgent("node2"))
	s.staysCalm("one manager refuses, and the other has no majority")

	s.must(s.Link("node2", false))
	s.must(s.Partition([]string{"node1"}, []string{"node3"}))
	s.staysCalm("all other nodes are silent")
}
