package integration

import (
	"bufio"
	"errors"
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// testBalancingInSockets: a task's connections have their replica from the start. They outlast their
// agent and the network's first rules, and are reset when their replica's node dies.
func testBalancingInSockets(t *testing.T, s site) {
	if info := s.ok("node1", "shoal info"); strings.Contains(info, "aren't mounted") || s.ok("node1", "shoal info --format {{.FastPath}}") != "true" {
		t.Skipf("no balancing in sockets here: %s", info)
	}
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app --constraint node.name==node2")
	s.whoami("far", 1, "--network app --constraint node.name==node3")
	s.whoami("shop", 1, "--network app --affinity client-ip --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c1 --node node1 --network app -- sleep 1d")
	// Clients enter the task's namespace by themselves, because 'shoal exec' needs the agent.
	netns := s.ok("node1", "sh -c 'ls /run/netns | grep %s-node1-task-c1'", s.Name)
	vipOf := func(service string) string {
		return s.ok("node1", "shoal svc ls --filter name=%s --format {{.VirtualIP}}", service)
	}
	talk := func(c net.Conn) error {
		if err := c.SetDeadline(time.Now().Add(30 * time.Second)); err != nil {
			return err
		}
		if _, err := fmt.Fprintln(c, "hello"); err != nil {
			return err
		}
		_, err := bufio.NewReader(c).ReadString('\n')
		return err
	}
	connect := func(service string, inSocket bool) net.Conn {
		t.Helper()
		s.eventually(20*time.Second, func() error {
			if way := s.ok("node1", "shoal trace c1 %s:9000", service); strings.Contains(way, "shoal_connect4") != inSocket {
				return fmt.Errorf("%s: want balancing in the socket: %t, and trace says %s", service, inSocket, way)
			}
			return nil
		})
		to := vipOf(service) + ":9000"
		c, err := nl.Dial(t.Context(), netns, "tcp", netip.MustParseAddrPort(to))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = c.Close() })
		if err := talk(c); err != nil {
			t.Fatal(err)
		}
		if socket := s.ok("node1", "ip netns exec %s ss -Htn src %s", netns, c.LocalAddr()); strings.Contains(socket, to) == inSocket || c.RemoteAddr().String() != to {
			t.Errorf("%s at %s: want balancing in the socket: %t; its peer is %s, and ss says %s", service, to, inSocket, c.RemoteAddr(), socket)
		}
		return c
	}
	connect("shop", false)
	web, far := connect("web", true), connect("far", true)
	if l := s.inTask("c1", "-n 600 http://web/"); l.Failed > 0 || !slices.Equal(slices.Collect(maps.Values(l.Hosts)), []int{300, 300}) {
		t.Errorf("600 connections to two replicas: %+v", l)
	}

	changed, vip := make(chan struct{}), vipOf("web")
	var clients sync.WaitGroup
	stop := sync.OnceFunc(func() { close(changed); clients.Wait() })
	defer stop()
	for range 2 { // one runs while the other starts
		clients.Go(func() {
			for {
				select {
				case <-changed:
					return
				default:
				}
				if l := s.parseLoad(s.ok("node1", "ip netns exec %s %s/load -n 1500 http://%s/", netns, bin, vip)); l.Failed > 0 {
					t.Errorf("during the changes: %+v", l)
				}
			}
		})
	}
	connect("web", true)
	if err := errors.Join(s.KillAgent("node1"), talk(web), s.Start(t.Context(), "node1")); err != nil {
		t.Fatal(err)
	}
	connect("web", true)
	s.whoami("db", 1, "--network app --allow-from web --constraint node.name==node2")
	connect("web", true)
	s.ok("node1", "shoal svc update --lb hash web")
	connect("web", false)
	stop()
	if err := errors.Join(talk(web), talk(far)); err != nil {
		t.Fatalf("with the next agent, and rules: %v", err)
	}

	if err := s.Kill(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	if err := talk(far); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("to a replica on a dead node: %v, want a reset", err)
	}
}

// TestBalancingByRules repeats tests of virtual IPs without balancing in sockets.
func TestBalancingByRules(t *testing.T) {
	long(t)
	onPath(t, "network", map[string]func(*testing.T){"Balance": TestBalance, "UpdatePolicies": TestUpdatePolicies, "BothFamilies": TestBothFamilies})
}
