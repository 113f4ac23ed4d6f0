package integration

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/netip"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

const (
	egressAddr  = held4
	egressAddr6 = held6
	partnerPort = 9100
	// caller calls the partner from its first moment to its last, also while it is being stopped.
	caller = `sh -c 'trap "" TERM; while :; do curl -s -m 1 http://%s:%d/%s; sleep 0.05; done'`
)

// partner is a server outside of the cluster. It counts the requests for each path by their source.
type partner struct {
	s    site
	mu   sync.Mutex
	seen map[string]map[string]int
}

func (s site) partner() *partner {
	s.Helper()
	p := &partner{s: s, seen: map[string]map[string]int{}}
	var ln net.Listener
	err := nl.Do(s.underlayNetns(), func() (err error) {
		ln, err = net.ListenTCP("tcp", &net.TCPAddr{Port: partnerPort})
		return err
	})
	if err != nil {
		s.Fatal(err)
	}
	srv := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		host, _, _ := net.SplitHostPort(r.RemoteAddr)
		p.mu.Lock()
		defer p.mu.Unlock()
		if p.seen[r.URL.Path] == nil {
			p.seen[r.URL.Path] = map[string]int{}
		}
		p.seen[r.URL.Path][host]++
		fmt.Fprintln(w, host)
	})}
	done := make(chan struct{})
	go func() { defer close(done); _ = srv.Serve(ln) }()
	s.Cleanup(func() { srv.Close(); <-done })
	return p
}

// hears waits for further requests for a path, and checks that all so far came from one address.
func (p *partner) hears(path, from string) {
	p.s.Helper()
	count := func() int {
		p.s.Helper()
		p.mu.Lock()
		defer p.mu.Unlock()
		if seen := p.seen[path]; len(seen) > 1 || len(seen) == 1 && seen[from] == 0 {
			p.s.Fatalf("requests for %s came from %v, want only %s", path, seen, from)
		}
		return p.seen[path][from]
	}
	before := count()
	p.s.eventually(slow(30*time.Second), func() error {
		if count() < before+5 {
			return fmt.Errorf("no more requests for %s", path)
		}
		return nil
	})
}

var egressLab = lab.Options{Nodes: 3, Managers: 1, IP: lab.Dual, AgentArgs: []string{"--fast-path=auto"}}

// withEgress starts the service mail on node3. It calls the partner from an address that node2 holds.
func (s site) withEgress() *partner {
	p := s.partner()
	s.ok("node1", "shoal net create --subnet 10.9.0.0/24 --subnet fd00:9::/64 app")
	s.ok("node1", "shoal address create public %s %s", egressAddr, egressAddr6)
	s.ok("node1", "shoal address move public node2")
	s.ok("node1", "shoal svc create -q --name mail --network app --egress public --constraint node.hostname==node3 "+
		"--stop-grace-period 1s -- "+caller, outsideAddr, partnerPort, "mail")
	p.hears("/mail", egressAddr)
	return p
}

// testEgress: ports answer at a floating address, a service's connections come from it, and trace follows both.
func testEgress(t *testing.T, s site) {
	p := s.withEgress()
	s.whoami("web", 2, "--network app -p public:8080:80")
	for url, client := range map[string]string{egressAddr: outsideAddr, "[" + egressAddr6 + "]": "fd00:172:30::fe"} {
		l := s.outsideLoad("-n", "20", "http://"+url+":8080/")
		if s.fair(url, l, 2); l.Clients[client] != 20 {
			t.Errorf("%s: servers saw %v, the client is %s", url, l.Clients, client)
		}
	}
	if l := s.outsideLoad("-n", "1", "http://"+s.addrOf("node2")+":8080/"); l.Errors["connection refused"] != 1 {
		t.Errorf("the holder's own address: %+v", l)
	}
	call := func(service, host string) string {
		return strings.TrimSpace(s.ok("node1", "shoal exec %s curl -s http://%s:%d/", s.running(service)[0].Name, host, partnerPort))
	}
	if got := call("mail", "[fd00:172:30::fe]"); got != egressAddr6 {
		t.Errorf("over IPv6 the partner sees %s", got)
	}
	if got := call("web", outsideAddr); got == egressAddr {
		t.Errorf("another service of the network has the egress address, too")
	}
	for ends, want := range map[string]string{
		outsideAddr + " public:8080":    "reaches all 2 replicas of web",
		"node1 " + egressAddr + ":8080": "reaches all 2 replicas of web",
		"mail " + outsideAddr + ":9100": "leaves node2 for 172.30.0.254, which is outside of the cluster, from the floating address public",
	} {
		if out := s.ok("node1", "shoal trace %s", ends); !strings.HasPrefix(out, want) {
			t.Errorf("trace %s: want %q, got\n%s", ends, want, out)
		}
	}
	s.ok("node1", "shoal address move public node3")
	p.hears("/mail", egressAddr)
}

// stream is a connection that outlasts its requests.
type stream struct {
	net.Conn
	r *bufio.Reader
}

func (s site) stream(netns, to string) stream {
	s.Helper()
	c := s.dial(netns, "tcp", netip.MustParseAddrPort(to))
	out := stream{c, bufio.NewReader(c)}
	if err := out.get(); err != nil {
		s.Fatalf("%s: %v", to, err)
	}
	return out
}

func (c stream) get() error {
	_ = c.SetDeadline(time.Now().Add(slow(10 * time.Second)))
	if _, err := io.WriteString(c, "GET /kept HTTP/1.1\r\nHost: x\r\n\r\n"); err != nil {
		return err
	}
	resp, err := http.ReadResponse(c.r, nil)
	if err == nil {
		_, err = io.Copy(io.Discard, resp.Body)
	}
	return err
}

// TestEgressUnderFaults: a move keeps connections, a death resets idle ones, and the partner never sees another source.
func TestEgressUnderFaults(t *testing.T) {
	long(t)
	s := own(t, "itegf", egressLab)
	p := s.withEgress()
	s.whoami("web", 1, "--network app -p 8080:80 --constraint node.hostname==node1")
	outside := s.underlayNetns()
	connect := func() []stream {
		task := strings.TrimSpace(s.ok("node1", "sh -c 'ls /run/netns | grep %s-node3-task-mail'", s.Name))
		return []stream{
			s.stream(outside, egressAddr+":8080"), s.stream(outside, "["+egressAddr6+"]:8080"),
			s.stream(task, fmt.Sprint(outsideAddr, ":", partnerPort)), s.stream(task, fmt.Sprint("[fd00:172:30::fe]:", partnerPort)),
		}
	}
	conns := connect()
	kept := func(after string) {
		t.Helper()
		p.hears("/mail", egressAddr)
		for _, c := range conns {
			if err := c.get(); err != nil {
				t.Fatalf("after %s: connection to %s: %v", after, c.RemoteAddr(), err)
			}
		}
	}
	restart := func(node string) {
		t.Helper()
		if err := errors.Join(s.KillAgent(node), s.Start(t.Context(), node)); err != nil {
			t.Fatal(err)
		}
		s.ok("node1", "shoal svc update --label-add restarted=%s web", node) // returns when all nodes have applied it
		kept("a restart of the agent of " + node)
	}
	restart("node2")
	restart("node3")
	s.ok("node1", "shoal address move public node1")
	s.eventually(slow(10*time.Second), func() error {
		if out := s.ok("node2", "ip -br addr"); strings.Contains(out, egressAddr) {
			return fmt.Errorf("node2 still has the address:\n%s", out)
		}
		return nil
	})
	kept("a move")
	s.ok("node1", "shoal address move public node2")
	kept("the move back")

	if err := s.Kill(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	for _, c := range conns {
		_ = c.SetDeadline(time.Now().Add(slow(20 * time.Second)))
		if _, err := c.r.ReadByte(); !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.ECONNABORTED) {
			t.Errorf("after the holder's death the idle connection to %s is not reset: %v", c.RemoteAddr(), err)
		}
	}
	p.hears("/mail", egressAddr)

	s.ok("node1", "shoal node update --label-add edge=yes node1")
	s.ok("node1", "shoal address update --constraint-add node.labels.edge==yes public")
	s.ok("node1", "shoal node update --label-rm edge node1")
	s.eventually(slow(20*time.Second), func() error {
		const why = "no node holds the"
		doctor, trace := s.on("node3", "shoal", "doctor").out, s.on("node1", "shoal", "trace", "mail", outsideAddr+":80").out
		if !strings.Contains(doctor, "can't connect to the outside: "+why) || !strings.Contains(trace, why) {
			return fmt.Errorf("without a holder:\n%s\n%s", doctor, trace)
		}
		return nil
	})
	s.ok("node1", "shoal address update --constraint-rm node.labels.edge==yes public")
	s.ok("node1", "shoal svc update --force mail")
	p.hears("/mail", egressAddr)

	// The task goes on calling until it is killed.
	s.ok("node1", "shoal svc rm mail")
	s.eventually(slow(30*time.Second), func() error {
		if out := s.ok("node1", "ls /run/netns"); strings.Contains(out, s.Name+"-node3-task-mail") {
			return errors.New("the task still runs")
		}
		return nil
	})
	s.ok("node1", "shoal svc create -q --name last --network app --egress public --allow-to %s -- "+caller,
		outsideAddr, outsideAddr, partnerPort, "mail")
	p.hears("/mail", egressAddr)
	for _, host := range []string{"172.30.0.253", "[fd00:172:30::fe]"} {
		url := fmt.Sprintf("http://%s:%d/", host, partnerPort)
		if r := s.on("node1", "shoal", "exec", s.running("last")[0].Name, "curl", "-sS", "-m", "10", url); r.code != 7 {
			t.Errorf("%s has no rule, but isn't refused: %+v", host, r)
		}
	}
}
