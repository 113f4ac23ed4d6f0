package integration

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/starve"
)

// awaitQuiet waits until a node sends no more packets than a swarm's.
func (s site) awaitQuiet(node string) {
	s.Helper()
	const window, most = 4, 13 // seconds, and packets in each
	sent := func() int {
		n, err := strconv.Atoi(strings.TrimSpace(s.ok(node, "cat /sys/class/net/eth0/statistics/tx_packets")))
		if err != nil {
			s.Fatal(err)
		}
		return n
	}
	s.eventually(time.Minute, func() error {
		before, began := sent(), time.Now()
		time.Sleep(window * time.Second)
		if each := float64(sent()-before) / time.Since(began).Seconds(); each > most {
			return fmt.Errorf("idle %s sends %.0f packets a second", node, each)
		}
		return nil
	})
}

// TestDeathInAnIdleCluster: nodes without traffic are quiet, and the first requests find a dead node at once.
func TestDeathInAnIdleCluster(t *testing.T) {
	t.Parallel()
	s := own(t, "idle", lab.Options{Nodes: 3})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 3, "--network app -p 8080:80")
	s.awaitQuiet("node2")
	if err := s.Kill(t.Context(), "node1"); err != nil { // the leader
		t.Fatal(err)
	}
	l := s.parseLoad(s.ok("node2", "%s/load -rate 50 -for 3s -timeout 500ms http://%s:8080/", bin, s.NodeList[1].Addr))
	t.Logf("the last of %d failed requests began %.2f s after the first", l.Failed, l.LastFailure)
	if l.OK == 0 || l.LastFailure > slow(time.Second).Seconds() {
		t.Errorf("%d requests passed, and one failed %.2f s after the first", l.OK, l.LastFailure)
	}
	s.eventually(15*time.Second, func() error {
		if r := s.on("node2", "shoal", "svc", "ps", "web"); strings.Count(r.out, " running") != 3 || strings.Contains(r.out, "node1  running") {
			return fmt.Errorf("the replica isn't replaced:\n%s%s", r.out, r.err)
		}
		return nil
	})
}

// logLines counts the lines of all agents' logs that have a text.
func (s site) logLines(text string) (count int) {
	s.Helper()
	for _, n := range s.NodeList {
		log, err := os.ReadFile(filepath.Join(n.Dir, "agent.log"))
		if err != nil {
			s.Fatal(err)
		}
		count += strings.Count(string(log), text)
	}
	return count
}

// TestStarvedAgents: with 2 % of a core for each agent, the cluster is slow, and replaces nothing.
func TestStarvedAgents(t *testing.T) {
	long(t)
	s := own(t, "starved", lab.Options{Nodes: 3})
	s.ok("node1", "shoal net create app")
	s.whoami("first", 3, "--network app")
	leaders := s.logLines("became leader")
	for _, n := range s.NodeList {
		lift, err := starve.Limit(n.PID, 0.02)
		if err != nil {
			t.Fatal(err)
		}
		defer func() {
			if err := lift(); err != nil {
				t.Error(err)
			}
		}()
	}
	for _, name := range []string{"second", "third"} {
		s.whoami(name, 3, "--network app")
	}
	if r := s.on("node2", "shoal", "doctor"); !strings.Contains(r.out, "this node is too slow") {
		t.Errorf("doctor says:\n%s%s", r.out, r.err)
	}
	if more, down := s.logLines("became leader")-leaders, s.logLines("status=down"); more+down > 0 {
		t.Errorf("%d new leaders, and %d nodes were down", more, down)
	}
}

// TestFullLineTakesNoNodeDown moves a volume from a home whose line is slow, queues for a second, and passes only TCP.
func TestFullLineTakesNoNodeDown(t *testing.T) {
	long(t)
	s := own(t, "line", lab.Options{Nodes: 2, Managers: 1, Mesh: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node2"}, NoUDP: true}}})
	router, err := s.Router("home")
	if err != nil {
		t.Fatal(err)
	}
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app -p 8080:80 --constraint node.name==node2")
	s.ok("node2", "shoal volume create pg")
	s.ok("node2", "dd if=/dev/urandom of=%s bs=1M count=6", filepath.Join(s.dataDir("node2"), "volumes/pg/_data/file"))
	s.ok("node2", "sysctl net.ipv4.tcp_congestion_control=reno")
	s.ok("node1", "ip netns exec %s tc qdisc add dev uplink root tbf rate 2mbit burst 16k latency 1s", router.Netns)
	var moved result
	var moving sync.WaitGroup
	moving.Go(func() { moved = s.on("node1", "shoal", "volume", "move", "pg", "node1") })
	l := s.parseLoad(s.ok("node1", "%s/load -rate 5 -for 20s -timeout 3s http://%s:8080/", bin, s.NodeList[0].Addr))
	moving.Wait()
	if down := s.logLines("status=down"); moved.code != 0 || down > 0 || l.Failed > l.Requests/20 {
		t.Errorf("the node was down %d times; %d of %d requests failed; the move says:\n%s%s", down, l.Failed, l.Requests, moved.out, moved.err)
	}
}
