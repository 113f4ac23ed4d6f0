package integration

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// noProxy waits until a node has no proxy, and nothing of it in its kernel.
func (s site) noProxy(n lab.Node) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		tables := s.ok(n.Name, "nft list tables")
		if pids := s.proxyPIDs(n); len(pids) > 0 || strings.Contains(tables, n.Netns+"-proxy") {
			return fmt.Errorf("%s has the proxies %v and the tables %s", n.Name, pids, tables)
		}
		return nil
	})
}

// oneProxy waits until a node has exactly one proxy, and not the one given.
func (s site) oneProxy(n lab.Node, not int) (pid int) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		pids := s.proxyPIDs(n)
		if len(pids) != 1 || pids[0] == not {
			return fmt.Errorf("%s has the proxies %v, want one that isn't %d", n.Name, pids, not)
		}
		pid = pids[0]
		return nil
	})
	return pid
}

func TestProxy(t *testing.T) {
	t.Parallel()
	s := own(t, "prox", lab.Options{Nodes: 2, IP: lab.Dual})
	n1, n2 := s.NodeList[0], s.NodeList[1]
	s.ok("node1", "shoal net create --policy deny app")
	s.noProxy(n2)
	s.ok("node1", "shoal svc create --name shop --mode global --network app --route shop.test:8000 "+
		"--route http://plain.test:8000 --allow-from %s %s", lab.Outside, s.originCommand())

	// The route works on each node when the command returns.
	v := s.visitor(n2.Addr)
	for _, v := range []visitor{v, s.visitor(n1.Addr)} {
		if _, err := visit(v.client(1, false), "POST", "http://plain.test/"); err != nil {
			t.Fatal(err)
		}
	}
	v.await("http://shop.test/") // by the redirect
	c, names := v.client(2, true), map[string]bool{}
	s.eventually(slow(30*time.Second), func() error { // a busy node may be suspect for a moment
		seen, err := visit(c, "POST", "https://shop.test/")
		if err != nil || seen.Header.Get("X-Forwarded-For") != lab.Outside.String() || seen.Body != "hello" {
			t.Fatalf("the replica saw %+v: %v", seen, err)
		}
		if names[seen.Name] = true; len(names) < 2 {
			return fmt.Errorf("one connection reaches only %v", names)
		}
		return nil
	})
	call, endCalls := v.grpcCall("shop.test")
	echo, endEcho := v.webSocket("shop.test")
	if err := errors.Join(call(), echo()); err != nil {
		t.Fatal(err)
	}

	// The rules decide on the client's own address.
	v6 := s.visitor(n2.Addr6).client(1, false)
	if _, err := visit(v6, "GET", "http://plain.test/"); err == nil || !strings.Contains(err.Error(), "403") {
		t.Errorf("a client without a rule: %v", err)
	}
	for ends, want := range map[string]string{
		lab.Outside.String() + " http://SHOP.test/a": "reaches all 2 replicas of shop",
		"192.0.2.9 https://shop.test":                "service shop accepts connections only from",
		"node1 https://plain.test":                   "plain.test has no certificate",
		"node1 http://other.test/a":                  "no route matches other.test/a",
	} {
		if r := s.on("node1", words("shoal trace "+ends)...); !strings.Contains(r.out, want) {
			t.Errorf("trace %s: want %q, got\n%s%s", ends, want, r.out, r.err)
		}
	}
	s.ok("node1", "shoal svc update --allow-from-add [%s]:8000 shop", lab.Outside6)
	if seen, err := visit(v6, "GET", "http://plain.test/"); seen.Header.Get("X-Real-Ip") != lab.Outside6.String() {
		t.Errorf("a client with a rule: %v, %v", seen.Header, err)
	}

	pid := s.oneProxy(n2, 0)
	status, _ := os.ReadFile(fmt.Sprintf("/proc/%d/status", pid))
	for _, want := range []string{`Uid:(\s65521){4}`, `CapPrm:\s0+\n`, `CapEff:\s0+\n`, `NoNewPrivs:\s1`} {
		if !regexp.MustCompile(want).Match(status) {
			t.Errorf("the proxy's status lacks %s:\n%s", want, status)
		}
	}
	slots := regexp.MustCompile(`169\.254\.\d+\.\d+:\d+`).FindAllString(
		s.ok("node2", "ss -Htn dst 169.254.0.0/16"), -1)
	if len(slots) < 2 {
		t.Fatalf("the proxy's connections: %v", slots)
	}
	if r := s.on("node2", "curl", "-sS", "-m", "10", "--noproxy", "*", slots[1]); r.code != 7 { // refused
		t.Errorf("another program at the proxy's slot: exit status %d: %s%s", r.code, r.out, r.err)
	}
	metrics := s.ok("node2", "curl -sS --noproxy * --unix-socket %s http://shoal/metrics", n2.Socket)
	if want := `shoal_route_requests_total{code="403",route="http://plain.test",service="shop"} 1`; !strings.Contains(
		metrics, want) {
		t.Errorf("the metrics lack %s", want)
	}

	// It outlives its agent, and the next agent adopts it and restarts it.
	post := func() error { _, err := visit(c, "POST", "https://shop.test/"); return err }
	s.during("the agent's restart", map[string]func() error{"POST": post, "gRPC": call, "WebSocket": echo}, func() {
		if err := errors.Join(s.KillAgent("node2"), post(), s.Start(t.Context(), "node2")); err != nil {
			t.Fatal(err)
		}
		s.eventually(slow(30*time.Second), func() error {
			if out := s.on("node2", "shoal", "doctor").out; !strings.Contains(out, "the proxy serves 2 routes") {
				return errors.New(out)
			}
			return nil
		})
	})
	if now := s.oneProxy(n2, 0); now != pid {
		t.Errorf("the proxy %d was replaced by %d", pid, now)
	}
	_, _ = endCalls(), endEcho()
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	s.oneProxy(n2, pid)
	if _, err := visit(v.client(1, false), "POST", "https://shop.test/"); err != nil {
		t.Errorf("after a crash: %v", err)
	}

	s.ok("node1", "shoal svc rm shop")
	s.noProxy(n1)
	s.noProxy(n2)
}

// TestProxyLosesNoRequest updates the service, restarts and upgrades the agents, and kills a node, under load.
func TestProxyLosesNoRequest(t *testing.T) {
	long(t)
	s := site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}
	s.install(filepath.Join(bin, "shoal"))
	s = own(t, "prol", lab.Options{Nodes: 3, Managers: 1, Binary: s.Binary})
	entry := s.NodeList[1]
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal svc create --name shop --replicas 3 --update-order start-first --network app --route shop.test:8000 %s", s.originCommand())
	v := s.visitor(entry.Addr)
	v.await("https://shop.test/")
	var clients []*http.Client
	request := func(method string, version int, keep bool) func() error {
		c := v.client(version, keep)
		clients = append(clients, c)
		return func() error { _, err := visit(c, method, "https://shop.test/?delay=20ms"); return err }
	}
	call, endCalls := v.grpcCall("shop.test")
	calls := map[string]func() error{
		"HTTP/1.1": request("POST", 1, true), "HTTP/2": request("POST", 2, true), "new connections": request("POST", 1, false),
		"gRPC": call, "h2load": v.h2load,
	}
	s.during("rolling updates", calls, func() {
		s.ok("node1", "shoal svc update --env-add V=2 shop")
		s.ok("node1", "shoal svc update --env-add V=3 --update-order stop-first shop")
		s.ok("node1", "shoal svc scale shop=2")
		s.ok("node1", "shoal svc scale shop=3")
	})

	echo, endEcho := v.webSocket("shop.test")
	calls["WebSocket"] = echo
	old := s.oneProxy(entry, 0)
	s.during("an upgrade", calls, func() {
		s.restart("node2")
		s.install(filepath.Join(bin, "shoal"))
		s.restart("node1", "node2", "node3")
		s.eventually(slow(30*time.Second), func() error {
			if out := s.on("node2", "shoal", "doctor").out; !strings.Contains(out, "an older version finishes") {
				return errors.New(out)
			}
			return nil
		})
		s.restart("node2") // it adopts both
	})
	if pids := s.proxyPIDs(entry); len(pids) != 2 || !slices.Contains(pids, old) {
		t.Errorf("the proxies are %v, want %d and a new one", pids, old)
	}
	delete(calls, "WebSocket")
	_ = endEcho()
	s.during("an update beside the old proxy", calls, func() { s.ok("node1", "shoal svc update --env-add V=4 shop") })
	_ = endCalls()
	for _, c := range clients {
		c.CloseIdleConnections()
	}
	s.oneProxy(entry, old)

	if !slices.ContainsFunc(s.running("shop"), func(t task) bool { return t.NodeName == "node3" }) {
		t.Fatal("node3 has no replica")
	}
	s.during("a node's death", map[string]func() error{"GET": request("GET", 2, true), "h2load": v.h2load}, func() {
		if err := s.Kill(t.Context(), "node3"); err != nil {
			t.Fatal(err)
		}
		s.eventually(slow(time.Minute), func() error {
			now := s.running("shop")
			if len(now) < 3 || slices.ContainsFunc(now, func(t task) bool { return t.NodeName == "node3" }) {
				return fmt.Errorf("replicas: %v", now)
			}
			return nil
		})
	})
	if pids := s.proxyPIDs(s.NodeList[2]); len(pids) > 0 {
		t.Errorf("the dead node has the proxies %v", pids)
	}
	s.ok("node2", "shoal leave")
	if pids := s.proxyPIDs(entry); len(pids) > 0 {
		t.Errorf("after leave, the node has the proxies %v", pids)
	}
	s.noProxy(entry)
}

// h2load sends requests for about a second on two connections.
func (v visitor) h2load() error {
	out, err := exec.Command("ip", "netns", "exec", v.underlayNetns(), "h2load", "-n", "400", "-c", "2", "-m", "4", "-N", "30",
		"--connect-to", v.at.String()+":443", "https://shop.test/?delay=20ms").CombinedOutput()
	if err != nil || !bytes.Contains(out, []byte("400 2xx")) {
		return fmt.Errorf("%v: %s", err, out)
	}
	return nil
}

// TestProxySettings has a port in use, a network without IPv4, a service without a virtual IP, repairs, the access
// log, and the choice of nodes.
func TestProxySettings(t *testing.T) {
	long(t)
	s := own(t, "pros", lab.Options{Nodes: 2})
	n1, n2 := s.NodeList[0], s.NodeList[1]
	var other net.Listener
	if err := nl.Do(n2.Netns, func() (err error) { other, err = net.Listen("tcp", "127.0.0.1:80"); return err }); err != nil {
		t.Fatal(err)
	}
	defer other.Close()
	s.ok("node1", "shoal net create --subnet fd00:9::/64 app")
	owner := fmt.Sprintf("(pid %d)", os.Getpid())
	r := s.on("node1", words("shoal svc create --name shop --network app --constraint node.name==node1 "+
		"--endpoint-mode dnsrr --route http://plain.test:8000 "+s.originCommand())...)
	if r.code != 1 || !strings.Contains(r.err, owner) || !strings.Contains(r.err, "port on node2") {
		t.Errorf("svc create while port 80 is in use: exit status %d: %s", r.code, r.err)
	}
	if r := s.on("node2", "shoal", "doctor"); r.code == 0 || !strings.Contains(r.out, owner) {
		t.Errorf("doctor while port 80 is in use: exit status %d: %s", r.code, r.out)
	}
	other.Close()
	v := s.visitor(n2.Addr)
	v.await("http://plain.test/")

	s.ok("node2", "nft 'add table inet test; add chain inet test c { type filter hook input priority 0; }; "+
		"add rule inet test c tcp dport 80 drop'")
	s.doctorNames("node2", "port 80 of the routes is closed")
	s.ok("node2", "nft delete table inet test")

	namespaces, _ := nl.List(n2.Netns + "-net-app-")
	s.ok("node2", "ip netns exec %s nft delete table ip6 shoal-slots", strings.Join(namespaces, " "))
	s.ok("node2", "nft flush table ip6 %s-proxy", n2.Netns)
	if err := syscall.Kill(s.oneProxy(n2, 0), syscall.SIGSTOP); err != nil { // it hangs
		t.Fatal(err)
	}
	v.await("http://plain.test/")

	s.ok("node1", "shoal route config --access-log")
	s.eventually(slow(30*time.Second), func() error {
		_, err := visit(v.client(1, false), "GET", "http://plain.test/logged")
		text, unread := os.ReadFile(filepath.Join(n2.Dir, "data/proxy/access.log"))
		var line struct{ Client, Path, Service string }
		if err := errors.Join(err, unread, json.NewDecoder(bytes.NewReader(text)).Decode(&line)); err != nil {
			return err
		}
		if line.Client != lab.Outside.String() || line.Path != "/logged" || line.Service != "shop" {
			t.Errorf("access log: %s", text)
		}
		return nil
	})

	s.ok("node1", "shoal route config --constraint node.name==node2")
	s.noProxy(n1)
	v.await("http://plain.test/")
}
