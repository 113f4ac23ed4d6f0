package integration

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	meshprocess "github.com/shoalnet/shoal/internal/feature/mesh/process"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// repairTime is how long the mesh may take to find another way.
const repairTime = 5 * time.Second

type meshWay struct{ Node, Kind, Via, Addr, Why string }

type meshNode struct {
	Name, Addr, Status string
	Leader             bool
	Mesh               struct{ Relay bool }
	Ways               []meshWay
}

func (s site) meshNodes(on string) (nodes []meshNode) {
	s.Helper()
	if err := json.Unmarshal([]byte(s.ok(on, "shoal node ls -o json")), &nodes); err != nil {
		s.Fatal(err)
	}
	return nodes
}

// awaitWay waits until the leader lists a way of a kind, and with a text in its reason.
func (s site) awaitWay(on, from, to, kind, why string) (way meshWay) {
	s.Helper()
	s.eventually(slow(20*time.Second), func() error {
		way = meshWay{}
		for _, n := range s.meshNodes(on) {
			if i := slices.IndexFunc(n.Ways, func(w meshWay) bool { return w.Node == to }); n.Name == from && i >= 0 {
				way = n.Ways[i]
			}
		}
		if way.Kind != kind || !strings.Contains(way.Why, why) {
			return fmt.Errorf("from %s to %s: %+v, want %s (%s)", from, to, way, kind, why)
		}
		return nil
	})
	return way
}

// asker is a client in a task that keeps calling a service.
type asker struct {
	site
	netns, url string
}

func (s site) askerIn(node, task, url string) asker {
	s.Helper()
	t := s.task(task)
	all, err := nl.List("shoal-" + s.Name + "-" + node + "-task-")
	i := slices.IndexFunc(all, func(name string) bool { return strings.Contains(name, t.ID[:6]) })
	if i < 0 {
		s.Fatalf("no namespace of task %s in %v: %v", task, all, err)
	}
	return asker{s, all[i], url}
}

// survives makes a fault under requests, which may fail for so long after it. settled waits for the fault's last effect.
func (c asker) survives(what string, limit time.Duration, fault func() error, settled func()) {
	c.Helper()
	stop := c.startLoad(ipvsRoute{name: what, client: c.netns, url: c.url}, "-rate", "20", "-timeout", slow(900*time.Millisecond).String())
	if err := fault(); err != nil {
		c.Fatal(err)
	}
	began := time.Now()
	settled()
	c.eventually(slow(20*time.Second), func() error {
		var out string
		err := nl.Do(c.netns, func() (err error) {
			out, err = stdoutOf(filepath.Join(bin, "load"), "-sizes", "-n", "10", "-rate", "20", c.url)
			return err
		})
		if l := c.parseLoad(out); err != nil || l.Failed > 0 {
			return fmt.Errorf("%s: %+v, %w", what, l, err)
		}
		return nil
	})
	l := c.parseLoad(stop())
	var last time.Duration
	if len(l.Failures) > 0 {
		last = l.Started.Add(time.Duration(slices.Max(l.Failures) * float64(time.Second))).Sub(began)
	}
	if c.Logf("%s: %d of %d requests failed, the last after %s", what, l.Failed, l.Requests, last); l.Failed > 0 && (limit == 0 || last > slow(limit)) {
		c.Errorf("%s: requests failed for %s: %v", what, last, l.Errors)
	}
}

func (s site) meshPIDs(node string) []int {
	s.Helper()
	i := slices.IndexFunc(s.NodeList, func(n lab.Node) bool { return n.Name == node })
	pids, err := meshprocess.PIDs(s.NodeList[i].Dir)
	if err != nil {
		s.Fatal(err)
	}
	return pids
}

// TestMesh has two servers, two managers at home, and a worker behind a NAT with random ports on a narrow line.
func TestMesh(t *testing.T) {
	s := own(t, "mesh", lab.Options{Nodes: 5, Mesh: true, Sites: []lab.Site{
		{Name: "home", Nodes: []string{"node2", "node3"}},
		{Name: "office", Nodes: []string{"node4"}, NAT: lab.NATRandom, MTU: 1300, NoICMP: true},
	}})
	plain, vxlan, _ := s.tap("GET /secret", true)
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app -p 8080:80 --constraint node.name==node3")
	s.ok("node1", "shoal run -d --name c --node node4 --network app -- sleep 1d")
	replica := s.running("web")[0]
	s.awaitWay("node1", "node2", "node3", "lan", "")
	s.awaitWay("node1", "node4", "node5", "direct", "")
	s.awaitWay("node1", "node4", "node3", "relay", "the NAT of node4 changes ports")
	for _, line := range []string{"shoal node ls -o wide", "shoal trace c web:80"} {
		if out := s.ok("node2", "%s", line); !strings.Contains(out, "node3: relay node") || !strings.Contains(out, " ms (the NAT of node4") {
			t.Errorf("%s doesn't show the way:\n%s", line, out)
		}
	}
	s.eventually(slow(10*time.Second), func() error {
		if out := s.ok("node4", "curl -s --unix-socket %s http://node/metrics", s.NodeList[3].Socket); !strings.Contains(out, `shoal_mesh_ways{kind="relay"} 2`) {
			return errors.New("the metrics of node4 don't count its two relayed ways")
		}
		return nil
	})
	if l := s.outsideLoad("-n", "3", "http://"+s.addrOf("node1")+":8080/"); l.Failed > 0 || l.Clients[s.Gateway().String()] != 3 {
		t.Errorf("the port at the server: %+v", l)
	}
	s.eventually(slow(20*time.Second), func() error { // the least that IPv6 needs, which is still too long for this line
		if mtu := s.ok("node1", "shoal exec c cat /sys/class/net/eth0/mtu"); mtu != "1280" {
			return fmt.Errorf("the MTU is %s", mtu)
		}
		return nil
	})
	s.ok("node1", "shoal exec c ping -c 1 -W 20 -M do -s %d %s", 1280-28, replica.Name)

	line := s.echoFrom("node4", "c", "web")
	c := s.askerIn("node4", "c", "http://"+replica.Attachments[0].Addrs[0]+"/secret")
	c.survives("another address at home", repairTime, func() error {
		_, err := s.ReaddressSite(t.Context(), "home")
		return err
	}, func() { line.echo(8000) })
	c.survives("UDP is blocked", repairTime, func() error {
		return s.ChangeSite(t.Context(), "office", func(x *lab.Site) { x.NoUDP = true })
	}, func() { s.awaitWay("node1", "node4", "node3", "relay-tcp", "UDP is blocked at node4") })
	c.survives("the relays' agents are killed", 0, func() error {
		for _, n := range []string{"node5", "node1"} {
			if err := s.KillAgent(n); err != nil {
				return err
			}
			if err := s.Start(t.Context(), n); err != nil {
				return err
			}
		}
		return nil
	}, func() {})
	c.survives("the mesh's process is killed", repairTime, func() error { return syscall.Kill(s.meshPIDs("node3")[0], syscall.SIGKILL) },
		func() { line.echo(8000) })
	relay := s.awaitWay("node2", "node4", "node3", "relay-tcp", "").Via
	c.survives("the relay dies", repairTime, func() error { return s.Kill(t.Context(), relay) }, func() { line.echo(8000) })
	if now := s.ok("node2", "shoal svc ps -q web"); now != replica.ID {
		t.Errorf("the replica was %s, and is %s", replica.ID, now)
	}
	if p, v := plain.Load(), vxlan.Load(); p+v > 0 {
		t.Errorf("the underlay saw %d requests and %d packets of VXLAN", p, v)
	}

	s.ok("node2", "shoal node rm --force node4")
	s.eventually(slow(30*time.Second), func() error {
		if out := s.ok("node4", "sh -c 'ip link; nft list tables; ip route'"); strings.Contains(out, "shmesh") ||
			strings.Contains(out, "table") || strings.Contains(out, "240.85") || len(s.meshPIDs("node4")) > 0 {
			return fmt.Errorf("the removed node still has a process or objects of the mesh:\n%s", out)
		}
		return nil
	})
}

// TestIntoTheMesh moves a cluster with a plain and an encrypted network into the mesh, and then joins a node behind a NAT.
// Its managers have autolock, and must stay unlocked.
func TestIntoTheMesh(t *testing.T) {
	s := own(t, "tomesh", lab.Options{Nodes: 5, NoInit: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node5"}}}})
	s.ok("node1", "shoal init --encrypt=false --autolock --advertise-addr %s", s.addrOf("node1"))
	for i := 1; i < 4; i++ {
		if err := s.Join(t.Context(), &s.NodeList[i], i < 3); err != nil {
			t.Fatal(err)
		}
	}
	join := fmt.Sprintf("shoal join --token %s ", s.ok("node1", "shoal token show -q worker"))
	s.fails("node5", "nodes behind a NAT need 'shoal cluster update --mesh'", "%s", join+s.addrOf("node1"))
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create --opt encrypted safe")
	s.whoami("web", 1, "--network app --constraint node.name==node4")
	s.whoami("vault", 1, "--network safe --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app --network safe -- sleep 1d")
	tasks := s.ok("node1", "shoal svc ps -q web vault")
	open := []*echoConn{s.echoFrom("node1", "c", "web"), s.echoFrom("node1", "c", "vault")}

	s.ok("node3", "shoal cluster update --mesh")
	for _, n := range s.meshNodes("node1") {
		if !strings.HasPrefix(n.Addr, "240.85.0.") || n.Status != "ready" {
			t.Errorf("after the move: %+v", n)
		}
	}
	plain, vxlan, wireguard := s.tap("Host: web", true)
	for _, c := range open {
		c.echo(64 << 10)
	}
	s.awaitHealthyOn("node1", "node2", "node3", "node4")
	s.fair("the plain network", s.inTask("c", "-n 5 http://web/"), 1)
	s.fair("the encrypted network", s.inTask("c", "-n 5 http://vault/"), 1)
	if p, v, w := plain.Load(), vxlan.Load(), wireguard.Load(); p+v+w > 0 {
		t.Errorf("beside the mesh the underlay saw %d requests, %d packets of VXLAN and %d of other tunnels", p, v, w)
	}
	if out := s.ok("node1", "sh -c 'ip link; ip rule'"); strings.Contains(out, ": shw") || strings.Contains(out, "240.85") {
		t.Errorf("a second WireGuard device, or the rule for former addresses, is left:\n%s", out)
	}
	if now := s.ok("node1", "shoal svc ps -q web vault"); now != tasks {
		t.Errorf("the replicas were %s, and are %s", tasks, now)
	}

	s.fails("node5", "leave out --listen-addr", "%s", join+"--data-path-addr eth0 "+s.addrOf("node4"))
	s.ok("node5", "%s", join+s.addrOf("node4")) // a worker
	s.fair("from behind the NAT", s.parseLoad(s.ok("node1", "shoal run --rm --node node5 --network safe -- %s/load -sizes -n 5 http://vault/", bin)), 1)
	s.ok("node1", "shoal net update --opt encrypted app")
	open[0].echo(100)
	s.fails("node1", "the mesh of node", "shoal svc update --publish-add 2377:9000/udp web")
	s.ok("node5", "shoal leave")
	if n := len(s.meshNodes("node1")); n != 4 {
		t.Errorf("%d nodes are listed", n)
	}
}

// TestIntoTheMeshBehindNATs moves two managers that advertise the addresses of NATs, and a worker, under requests.
func TestIntoTheMeshBehindNATs(t *testing.T) {
	long(t)
	s := own(t, "tomeshnat", lab.Options{Nodes: 3, NoInit: true, Public: true})
	private := s.behindNAT("node1")
	s.behindNAT("node3")
	s.ok("node1", "shoal init --advertise-addr %s", s.addrOf("node1"))
	s.ok("node2", "shoal join --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
	s.ok("node3", "shoal join --token %s --advertise-addr %s %s", s.ok("node1", "shoal token show -q manager"), s.addrOf("node3"), s.addrOf("node1"))
	s.ok("node1", "shoal net create app")
	s.whoami("web", 3, "--network app -p 8080:80")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	tasks := s.ok("node1", "shoal svc ps -q web")
	stop := s.startLoad(ipvsRoute{name: "port", client: s.outsideNetns(), url: "http://" + s.addrOf("node2") + ":8080/"},
		"-rate", "100", "-timeout", "20s")
	s.ok("node1", "shoal cluster update --mesh")
	s.awaitHealthy()
	if l := s.parseLoad(stop()); l.Failed > 0 {
		t.Errorf("requests during the move: %+v", l)
	}
	if now := s.ok("node1", "shoal svc ps -q web"); now != tasks {
		t.Errorf("the replicas were %s, and are %s", tasks, now)
	}
	for _, at := range []string{private, "240.85.0.1", "240.85.0.2"} {
		if r := s.on("node1", "shoal", "exec", "c", "curl", "-skm3", "https://"+at+":2377/"); r.code == 0 {
			t.Errorf("a task reaches the agent at %s: %s", at, r.out)
		}
	}
}

func (s site) awaitHealthyOn(nodes ...string) {
	s.Helper()
	for _, n := range nodes {
		s.eventually(slow(30*time.Second), func() error {
			if r := s.on(n, "shoal", "doctor"); r.code != 0 {
				return fmt.Errorf("doctor on %s:\n%s%s", n, r.out, r.err)
			}
			return nil
		})
	}
}

// TestBackInTheMesh: while a node is off, its only manager is replaced by one that it has never heard of, behind a NAT.
func TestBackInTheMesh(t *testing.T) {
	long(t)
	s := own(t, "meshback", lab.Options{Nodes: 4, Managers: 1, Mesh: true, Sites: []lab.Site{
		{Name: "home", Nodes: []string{"node3"}}, {Name: "office", Nodes: []string{"node4"}},
	}})
	s.ok("node4", "shoal leave")
	s.awaitWay("node1", "node3", "node2", "direct", "")
	s.eventually(slow(20*time.Second), func() error { // the node has saved its second relay
		if out := s.ok("node3", "cat %s", filepath.Join(s.NodeList[2].Dir, "data", "node.json")); !strings.Contains(out, s.addrOf("node2")) {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	if err := s.Kill(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	s.ok("node4", "shoal join --token %s %s", s.ok("node1", "shoal token show -q manager"), s.addrOf("node2"))
	s.ok("node1", "shoal leave")
	if out := s.ok("node4", "shoal token show worker"); !strings.HasSuffix(out, " "+s.addrOf("node2")) {
		t.Errorf("the command to join doesn't name the relay: %s", out)
	}
	if _, err := s.ReaddressSite(t.Context(), "home"); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	s.awaitWay("node4", "node3", "node4", "direct", "")
	s.ok("node4", "shoal run --rm --node node3 -- true")
	s.awaitHealthyOn("node2", "node3", "node4")
}

// TestMeshRestored restores the only manager of a mesh on another machine.
func TestMeshRestored(t *testing.T) {
	long(t)
	s := own(t, "meshnew", lab.Options{Nodes: 3, Managers: 1, Mesh: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node3"}}}})
	s.ok("node2", "shoal leave")
	s.whoami("web", 1, "--constraint node.name==node3")
	replica, file := s.running("web")[0].ID, filepath.Join(t.TempDir(), "snapshot")
	s.ok("node1", "shoal snapshot save %s", file)
	if err := s.Kill(t.Context(), "node1"); err != nil {
		t.Fatal(err)
	}
	s.ok("node2", "shoal snapshot restore %s", file)
	s.ok("node3", "shoal join --rejoin %s", s.addrOf("node2"))
	s.awaitWay("node2", "node3", "node2", "direct", "")
	s.ok("node2", "shoal node rm node1")
	s.ok("node2", "shoal cluster update --mesh")
	s.awaitHealthyOn("node2", "node3")
	if now := s.ok("node2", "shoal svc ps -q web"); now != replica {
		t.Errorf("the replica was %s, and is %s", replica, now)
	}
}

// TestFarMesh has a round trip of 100 ms, jitter and loss between the server and two sites.
func TestFarMesh(t *testing.T) {
	long(t)
	far := lab.Site{Delay: 50 * time.Millisecond, Jitter: 10 * time.Millisecond, Loss: 1}
	home, office := far, far
	home.Name, home.Nodes, office.Name, office.Nodes = "home", []string{"node2", "node3"}, "office", []string{"node4"}
	s := own(t, "meshfar", lab.Options{Nodes: 4, Mesh: true, Sites: []lab.Site{home, office}})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app --constraint node.role==manager --constraint node.name!=node1 --update-monitor 200ms")
	s.ok("node1", "shoal run -d --name c --node node4 --network app -- sleep 1d")
	s.awaitWay("node1", "node4", "node2", "direct", "")
	for i, end := 0, time.Now().Add(40*time.Second); time.Now().Before(end); i++ {
		s.ok("node2", "shoal svc update --env-add V=%d web", i)
		s.fair("from afar", s.inTask("c", "-n 10 -timeout 10s http://web/"), 2)
	}
	if leaders, suspects := s.logged("became leader"), s.logged("state=suspect"); leaders != 1 || suspects > 0 {
		t.Errorf("%d leaders were elected, and %d times a node was suspect", leaders, suspects)
	}
	tasks, line := s.ok("node1", "shoal svc ps -q web"), s.echoFrom("node4", "c", "web")
	for _, name := range []string{"home", "office"} {
		if _, err := s.ReaddressSite(t.Context(), name); err != nil {
			t.Fatal(err)
		}
		began := time.Now()
		line.echo(100)
		t.Logf("the connection works %s after %s has moved", time.Since(began), name)
		s.awaitHealthy()
	}
	if now := s.ok("node1", "shoal svc ps -q web"); now != tasks {
		t.Errorf("the replicas were %s, and are %s", tasks, now)
	}
}

// TestRelayMoves: a server gets another address. Nodes behind NATs learn it from the other relay, or else from the user.
func TestRelayMoves(t *testing.T) {
	long(t)
	s := own(t, "meshmove", lab.Options{Nodes: 3, Managers: 1, Mesh: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node3"}}}})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.ip==192.168.1.0/24")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	s.awaitWay("node1", "node3", "node2", "direct", "")
	replica, line := s.running("web")[0], s.echoFrom("node1", "c", "web")
	s.askerIn("node1", "c", "http://"+replica.Attachments[0].Addrs[0]).survives("the server moves", repairTime,
		func() error { return s.Readdress("node1", netip.MustParseAddr("203.0.113.101")) }, func() { line.echo(100) })
	s.awaitWay("node1", "node3", "node1", "direct", "")
	s.ok("node2", "shoal leave")
	if err := s.Readdress("node1", netip.MustParseAddr("203.0.113.102")); err != nil {
		t.Fatal(err)
	}
	s.ok("node3", "shoal join --rejoin 203.0.113.102")
	line.echo(100)
	s.awaitHealthyOn("node1", "node3")
}

// TestOnlyRelayMovesWithItsName: a node that has joined at a host name follows that name.
func TestOnlyRelayMovesWithItsName(t *testing.T) {
	long(t)
	s := own(t, "meshname", lab.Options{Nodes: 2, NoInit: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node2"}}}})
	hosts, agent := filepath.Join(t.TempDir(), "hosts"), filepath.Join(t.TempDir(), "shoal")
	name := func(addr string) error { return os.WriteFile(hosts, []byte(addr+" server.example.com\n"), 0o644) }
	script := fmt.Sprintf(`#!/bin/sh
exec unshare -m --propagation slave sh -c 'mount --bind %s /etc/hosts && exec "$0" "$@"' %s "$@"`, hosts, s.Binary)
	binary := s.Binary
	s.Binary = agent
	err := errors.Join(name(s.addrOf("node1")), os.WriteFile(agent, []byte(script), 0o755), s.KillAgent("node2"), s.Start(t.Context(), "node2"))
	if s.Binary = binary; err != nil {
		t.Fatal(err)
	}
	s.ok("node1", "shoal init --mesh --advertise-addr %s", s.addrOf("node1"))
	s.ok("node2", "shoal join --token %s server.example.com", s.ok("node1", "shoal token show -q worker"))
	s.awaitWay("node1", "node2", "node1", "direct", "")

	const moved = "203.0.113.101"
	if err := errors.Join(s.Readdress("node1", netip.MustParseAddr(moved)), name(moved)); err != nil {
		t.Fatal(err)
	}
	began := time.Now()
	s.ok("node2", "ping -c 1 -w %.0f 240.85.0.1", slow(30*time.Second).Seconds())
	t.Logf("the server answers after %s", time.Since(began))
	s.awaitHealthy()
}

// TestMeshAtSecondAddress: a server answers from the address that it advertises, which isn't that of its route. Its node
// had containers of its own before.
func TestMeshAtSecondAddress(t *testing.T) {
	long(t)
	s := own(t, "meshtwo", lab.Options{Nodes: 2, NoInit: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node2"}}}})
	s.ok("node1", "ip addr add 203.0.113.77/24 dev eth0")
	s.ok("node1", "docker -H unix://%s/run/docker.sock network create own", s.NodeList[0].Dir)
	if out := s.ok("node1", "shoal init --mesh --advertise-addr 203.0.113.77"); !strings.Contains(out, " 203.0.113.77\n") {
		t.Errorf("init names another address:\n%s", out)
	}
	s.ok("node2", "shoal join --token %s 203.0.113.77", s.ok("node1", "shoal token show -q manager"))
	s.awaitWay("node1", "node2", "node1", "direct", "")
	s.ok("node2", "shoal net inspect own")
	s.awaitHealthy()
}

// TestLargeMesh follows the rules of large clusters. A route at the server leads home, where a node dies.
func TestLargeMesh(t *testing.T) {
	long(t)
	s := own(t, "meshlg", lab.Options{Nodes: 6, Managers: 1, Mesh: true, AgentEnv: []string{"SHOAL_LARGE_ABOVE=3"}, Sites: []lab.Site{
		{Name: "home", Nodes: []string{"node2", "node3", "node4"}}, {Name: "office", Nodes: []string{"node5", "node6"}, NAT: lab.NATRandom},
	}})
	for _, n := range []string{"node2", "node3"} {
		s.ok("node1", "shoal node update --label-add web=yes %s", n)
	}
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app --constraint node.labels.web==yes --replicas-max-per-node 1")
	s.ok("node1", "shoal run -d --name c --node node4 --network app -- sleep 1d")
	s.fair("from the office", s.parseLoad(s.ok("node1", "shoal run --rm --node node5 --network app -- %s/load -sizes -n 10 http://web/", bin)), 2)
	s.eventually(slow(40*time.Second), func() error {
		if n := s.meshNodes("node1")[5]; len(n.Ways) != 1 {
			return fmt.Errorf("a node without tasks has the ways %+v", n.Ways)
		}
		return nil
	})
	s.ok("node1", "shoal svc update --route-add http://shop.example.com:80 web")
	if l := s.outsideLoad("-n", "4", "-host", "shop.example.com", "http://"+s.addrOf("node1")+"/"); l.Failed > 0 {
		t.Errorf("the route at the server: %+v", l)
	}
	s.askerIn("node4", "c", "http://"+s.ok("node1", "shoal exec c dig +short web")).survives("a near node dies", time.Second,
		func() error { return s.Kill(t.Context(), "node3") }, func() {})
}

// TestMeshThroughPlainNATs has two routers on one link that only masquerade. A packet that reaches one too early takes the port.
func TestMeshThroughPlainNATs(t *testing.T) {
	long(t)
	s := own(t, "meshpl", lab.Options{Nodes: 3, Managers: 1, Mesh: true, Sites: []lab.Site{
		{Name: "home", Nodes: []string{"node2"}, NAT: lab.NATPlain}, {Name: "office", Nodes: []string{"node3"}, NAT: lab.NATPlain},
	}})
	s.awaitWay("node1", "node2", "node3", "direct", "")
	s.awaitWay("node1", "node3", "node2", "direct", "")
}

func TestMeshOverIPv6(t *testing.T) {
	long(t)
	s := own(t, "mesh6", lab.Options{Nodes: 2, Mesh: true, IP: lab.IPv6})
	s.ok("node1", "shoal net create --subnet fd00:1::/64 app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.fair("over IPv6", s.parseLoad(s.ok("node1", "shoal run --rm --node node1 --network app -- %s/load -sizes -n 5 http://web/", bin)), 1)
	s.awaitWay("node1", "node1", "node2", "lan", "")
	s.awaitHealthy()
}

// TestMeshIsRepaired damages the mesh's objects in the kernel.
func TestMeshIsRepaired(t *testing.T) {
	long(t)
	s := own(t, "meshmend", lab.Options{Nodes: 2, Mesh: true, Sites: []lab.Site{{Name: "home", Nodes: []string{"node2"}}}})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	plain, vxlan, _ := s.tap("GET /secret", true)
	replica := s.running("web")[0]
	c := s.askerIn("node1", "c", "http://"+replica.Attachments[0].Addrs[0]+"/secret")
	for _, damage := range []string{
		"ip link set shmesh down", "ip addr flush dev shmesh", "ip route flush root 240.85.0.0/16", "nft flush ruleset", "ip link del shmesh",
	} {
		c.survives(damage, repairTime, func() error { s.ok("node1", "%s", damage); return nil }, s.awaitHealthy)
	}
	if p, v := plain.Load(), vxlan.Load(); p+v > 0 || s.running("web")[0].ID != replica.ID {
		t.Errorf("the underlay saw %d requests and %d packets of VXLAN; the replica is %+v", p, v, s.running("web"))
	}
}
