package integration

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// tenancy is a lab with the service one, which has a chosen address, and with a client on each node.
type tenancy struct {
	site
	clients map[string]string // network namespaces, by node
}

var tenantAddrs = []string{"10.9.0.50:80", "[fd00:9::50]:80"}

// ask opens a connection from a node's client, and returns the answer to one request.
func (s tenancy) ask(node, addr string) (net.Conn, string, error) {
	var c net.Conn
	if err := nl.Do(s.clients[node], func() (err error) {
		c, err = (&net.Dialer{Timeout: time.Second, KeepAlive: -1}).DialContext(context.Background(), "tcp", addr)
		return err
	}); err != nil {
		return nil, "", err
	}
	s.Cleanup(func() { c.Close() })
	_ = c.SetDeadline(time.Now().Add(slow(2 * time.Second)))
	fmt.Fprint(c, "GET / HTTP/1.1\r\nHost: one\r\n\r\n")
	resp, err := http.ReadResponse(bufio.NewReader(c), nil)
	if err != nil {
		return nil, "", err
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	return c, string(body), err
}

// reaches waits until the clients of some nodes get their answers from a task. It returns their connections.
func (s tenancy) reaches(id string, nodes ...string) (open []net.Conn) {
	s.Helper()
	for _, node := range nodes {
		for _, addr := range tenantAddrs {
			s.eventually(slow(time.Minute), func() error {
				c, answer, err := s.ask(node, addr)
				if err != nil || !strings.Contains(answer, id) {
					return fmt.Errorf("%s gets %q from %s (%w), want %s", node, answer, addr, err, id)
				}
				open = append(open, c)
				return nil
			})
		}
	}
	return open
}

// wantReset waits until idle connections have ended.
func (s tenancy) wantReset(open []net.Conn) {
	s.Helper()
	for _, c := range open {
		_ = c.SetDeadline(time.Now().Add(slow(10 * time.Second)))
		if _, err := c.Read(make([]byte, 1)); err == nil || errors.Is(err, os.ErrDeadlineExceeded) {
			s.Errorf("the connection from %s to %s hangs: %v", c.LocalAddr(), c.RemoteAddr(), err)
		}
	}
}

// replica waits for the replica on a node, and returns its ID.
func (s tenancy) replica(node string) (id string) {
	s.Helper()
	s.eventually(slow(time.Minute), func() error {
		all := s.running("one")
		if len(all) != 1 || all[0].NodeName != node {
			return fmt.Errorf("the replicas are %+v, want one on %s", all, node)
		}
		id = all[0].ID
		return nil
	})
	return id
}

// TestOneTaskHasAStableAddress cuts off a replica's node, and has it return while no manager is reachable.
func TestOneTaskHasAStableAddress(t *testing.T) {
	long(t)
	s := tenancy{own(t, "tenant", lab.Options{Nodes: 3, Managers: 1}), map[string]string{}}
	s.ok("node1", "shoal net create --subnet 10.9.0.0/24 --subnet fd00:9::/64 app")
	for _, n := range s.Nodes() {
		s.ok("node1", "shoal run -d --name at-%s --node %[1]s --network app -- sleep infinity", n.Name)
		names, err := nl.List(n.Netns + "-task-at-")
		if err != nil || len(names) != 1 {
			t.Fatalf("the client's namespace: %v, %v", names, err)
		}
		s.clients[n.Name] = names[0]
	}
	s.ok("node1", "shoal node update --availability pause node1")
	s.ok("node1", "shoal node update --availability pause node3")
	s.whoami("one", 1, "--network app --ip 10.9.0.50 --ip fd00:9::50 --vip 10.9.0.51 --hostname {{.Task.ID}} "+
		"--allow-from app")
	s.ok("node1", "shoal node update --availability active node3")
	old := s.replica("node2")
	far, near := s.reaches(old, "node1", "node3"), s.reaches(old, "node2")
	balanced, _, err := s.ask("node1", "10.9.0.51:80")
	s.must(err)

	t.Log("the replica's node is cut off")
	s.must(s.Link("node2", false))
	next := s.replica("node3")
	s.wantReset(far)
	open := s.reaches(next, "node1", "node3")
	_ = balanced.SetDeadline(time.Now().Add(slow(time.Second)))
	fmt.Fprint(balanced, "GET / HTTP/1.1\r\nHost: one\r\n\r\n")
	s.wantReset([]net.Conn{balanced})

	t.Log("it returns while no manager responds")
	s.must(s.KillAgent("node1"))
	s.must(s.Link("node2", true))
	s.eventually(slow(time.Minute), func() error {
		for _, node := range []string{"node1", "node3"} {
			if _, answer, _ := s.ask(node, tenantAddrs[0]); strings.Contains(answer, old) {
				t.Fatalf("the old task has answered %s", node)
			}
		}
		if _, answer, err := s.ask("node2", tenantAddrs[0]); !strings.Contains(answer, next) {
			return fmt.Errorf("node2 gets %q (%w)", answer, err)
		}
		return nil
	})
	s.reaches(next, "node2")
	s.wantReset(near)

	t.Log("the manager returns, and ends the old task")
	s.startAgent("node1")
	s.eventually(slow(time.Minute), func() error {
		if names, _ := nl.List(s.Nodes()[1].Netns + "-task-one."); len(names) > 0 {
			return fmt.Errorf("%v is still there", names)
		}
		return nil
	})
	for _, c := range open {
		_ = c.SetDeadline(time.Now().Add(10 * time.Millisecond))
		if _, err := c.Read(make([]byte, 1)); !errors.Is(err, os.ErrDeadlineExceeded) {
			t.Errorf("a connection from %s to the successor has ended: %v", c.LocalAddr(), err)
		}
	}

	t.Log("the next node loses its agent, and returns to the manager")
	s.reaches(next, "node1", "node2", "node3")
	far = s.reaches(next, "node1", "node2")
	s.must(s.KillAgent("node3"))
	last := s.replica("node2")
	s.wantReset(far)
	s.reaches(last, "node1", "node2")
	s.startAgent("node3")
	s.reaches(last, "node1", "node2", "node3")

	s.ok("node1", "shoal svc scale one=0")
	if r := s.on("node1", "shoal", "trace", "at-node1", tenantAddrs[0]); !strings.Contains(r.out+r.err, "stable address of one") {
		t.Errorf("trace says:\n%s%s", r.out, r.err)
	}
}
