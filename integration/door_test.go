package integration

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/netip"
	"os/exec"
	"regexp"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// status returns the status of a GET, or 0.
func status(c *http.Client, url string) int {
	resp, err := c.Get(url)
	if err != nil {
		return 0
	}
	defer resp.Body.Close()
	return resp.StatusCode
}

// TestRoutesBesideAnotherProxy binds routes to an address while a service has the same ports, and protects them.
func TestRoutesBesideAnotherProxy(t *testing.T) {
	long(t)
	s := own(t, "beside", lab.Options{Nodes: 2, Managers: 1, IP: lab.Dual})
	s.ok("node1", "shoal net create --policy deny app")
	s.ok("node1", "shoal net create open")
	s.ok("node1", "shoal address create public %s %s", held4, held6)
	s.whoami("old", 1, "--network open --publish 80:80 --publish 443:80")
	s.in("a:{SHA}W6ph5Mm5Pz8GgiULbPgzG37mj9g=", "node1", "shoal", "secret", "create", "users", "-")
	s.ok("node1", "shoal svc create --name auth --network app --route http://auth:8000,internal %s", s.originCommand())
	s.ok("node1", "shoal svc create --name shop --replicas 2 --network open --route shop.test:8000,address=public "+
		"--route shop.test/admin:8000,address=public,basic-auth=users,strip-prefix "+
		"--route shop.test/in:8000,address=public,forward-auth=http://auth/ "+
		"--route shop.test/out:8000,address=public,forward-auth=http://auth/?status=403 %s", s.originCommand())
	v := s.visitor(netip.MustParseAddr(held4))
	check := func() {
		t.Helper()
		v.await("http://shop.test/")
		s.visitor(netip.MustParseAddr(held6)).await("https://shop.test/")
		for url, want := range map[string]int{
			"https://shop.test/admin": 401, "https://a:password@shop.test/admin": 200, "https://shop.test/in": 200,
			"https://shop.test/out": 403, "http://auth/": 404,
		} {
			if got := status(v.client(2-strings.Count(url, "http:"), false), url); got != want {
				t.Errorf("%s: %d, want %d", url, got, want)
			}
		}
	}
	for _, n := range s.NodeList {
		s.ok("node1", "shoal address move public %s", n.Name)
		check()
		if got := s.outsideOK("curl -sS -m 10 --noproxy '*' http://%s/ http://%[1]s:443/", n.Addr); strings.Count(got, "old") < 2 {
			t.Errorf("the node's own address: %s", got)
		}
		if r := s.on(n.Name, "shoal", "doctor"); r.code != 0 {
			t.Errorf("doctor: %s", r.out)
		}
	}
	s.restart("node2") // it adopts the sockets
	check()

	t.Log("the old service moves behind the proxy")
	get := func() error { _, err := visit(v.client(1, false), "GET", "https://shop.test/"); return err }
	s.during("the change of sockets", map[string]func() error{"GET": get}, func() {
		s.ok("node1", "shoal svc update --publish-rm 80 old")
		s.ok("node1", "shoal svc update --route-add *:80,passthrough,http-port=80 old")
		if got := status(s.visitor(s.NodeList[0].Addr).client(1, false), "http://any.test/"); got != 200 {
			t.Errorf("a host without a route: %d", got)
		}
		s.ok("node1", "shoal svc update --route-rm * old")
	})
}

// TestTrafficMovesWhenItsPlaceIsReady changes what runs behind a route, under requests that take long.
func TestTrafficMovesWhenItsPlaceIsReady(t *testing.T) {
	long(t)
	s := own(t, "moves", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create --policy deny app")
	s.ok("node1", "shoal address create public %s", held4)
	s.ok("node1", "shoal address move public node2")
	s.ok("node1", "shoal svc create --name shop --network app --allow-from 0.0.0.0/0 --constraint node.name==node1 "+
		"--update-order start-first --route shop.test:8000 %s", s.originCommand())
	v := s.visitor(netip.MustParseAddr(held4))
	v.await("https://shop.test/")
	post := func(version int, delay string) func() error {
		c := v.client(version, true)
		return func() error { _, err := visit(c, "POST", "https://shop.test/?delay="+delay); return err }
	}
	calls := map[string]func() error{"HTTP/1.1": post(1, "0s"), "HTTP/2": post(2, "0s"), "slow": post(2, "3s")}
	s.during("updates", calls, func() {
		s.ok("node1", "shoal svc update --env-add ORIGIN_PORT=8001 --route-add shop.test:8001 shop")
		s.ok("node1", "shoal svc rollback shop")
		s.ok("node1", "shoal svc update --update-order stop-first --env-add V=2 shop")
	})

	t.Log("a canary that never answers, for clients that never give up")
	var clients sync.WaitGroup
	c := v.client(2, true)
	s.during("the canary", map[string]func() error{"GET": func() error {
		clients.Go(func() { status(c, "https://shop.test/") })
		time.Sleep(50 * time.Millisecond)
		return nil
	}}, func() {
		r := s.on("node1", words("shoal svc update --canary 25% --canary-auto 5s --stop-grace-period 1s "+
			"--env-add ORIGIN_HANGS=1 shop")...)
		s.wantIn("the verdict", r.err, "canary rolled back", "requests failed")
	})
	clients.Wait()

	s.during("a drain, and the node's end", calls, func() {
		s.ok("node1", "shoal node update --availability drain node2")
		s.must(s.Kill(t.Context(), "node2"))
	})
}

// arpPeak counts ARP frames on the lab's switch until the returned function is called. That returns the most that a MAC
// address has sent in any second.
func (s site) arpPeak(mac string) (peak func() int) {
	s.Helper()
	cmd := exec.CommandContext(s.Context(), "ip", "netns", "exec", s.underlayNetns(),
		"tcpdump", "-ttnl", "--immediate-mode", "-i", "br0", "arp and ether src "+mac)
	out, err := cmd.StdoutPipe()
	cmd.Stderr = cmd.Stdout
	s.must(errors.Join(err, cmd.Start()))
	in := bufio.NewReader(out)
	for line := ""; err == nil && !strings.HasPrefix(line, "listening on"); {
		line, err = in.ReadString('\n')
	}
	return func() (most int) {
		s.must(cmd.Process.Signal(syscall.SIGTERM))
		text, _ := io.ReadAll(in)
		_ = cmd.Wait()
		var times []float64
		// The kernel's own questions for its neighbours don't count.
		for _, m := range regexp.MustCompile(`(?m)^([\d.]+) ARP, \w+ (who-has )?172\.30\.0\.10\d\b`).FindAllSubmatch(text, -1) {
			at, _ := strconv.ParseFloat(string(m[1]), 64)
			for times = append(times, at); times[0] < at-1; {
				times = times[1:]
			}
			most = max(most, len(times))
		}
		return most
	}
}

// allowedStandby waits until the leader lists a node as a standby of the address public.
func (s site) allowedStandby(node string) {
	s.Helper()
	s.eventually(time.Minute, func() error {
		if got := s.ok("node1", "shoal address inspect --format {{.Standbys}} public"); !strings.Contains(got, node) {
			return fmt.Errorf("the standbys are %s", got)
		}
		return nil
	})
}

// TestFailoverOnRealSwitches has a holder that pauses, a switch that limits ARP, and one that answers it.
func TestFailoverOnRealSwitches(t *testing.T) {
	long(t)
	s := holderLab(t, "switch", lab.Options{Nodes: 3, Managers: 1})
	s.ok("node1", "shoal address create --constraint node.name!=node1 --failover-after 5s public %s %s", held4, held6)
	s.ok("node1", "shoal address move public node2")
	moves := func() string { return s.ok("node1", "shoal events --since 1h --until 0s --filter type=address") }
	s.allowedStandby("node3")
	before := moves()
	s.outsideOK("ip link set node2 nomaster; sleep 2; ip link set node2 master br0")
	s.staysAt("node2", "after a pause")
	if events := moves(); events != before {
		t.Errorf("the address has moved:\n%s", events)
	}

	s.ok("node1", "shoal address update --failover-after 0 public")
	others := []string{"172.30.0.101", "172.30.0.102"}
	for i, addr := range others {
		s.ok("node1", "shoal address create --constraint node.name!=node1 more%d %s", i, addr)
		s.ok("node1", "shoal address move more%d node2", i)
	}
	s.ok("node1", "shoal address move public node2")
	peak := s.arpPeak(s.macOf("node3"))
	s.must(s.Kill(t.Context(), "node2"))
	s.soleHolder("node2")
	s.doctorNames("node3", "this node holds 3 of 3")
	if got := peak(); got > 15 || got < 3 {
		t.Errorf("the new holder sent %d packets of ARP in a second", got)
	}

	s.must(s.Start(t.Context(), "node2"))
	s.ok("node1", "shoal address rm more0 more1")
	s.allowedStandby("node2")
	s.outsideOK("bridge link set dev node3 neigh_suppress on; bridge fdb replace %[1]s dev node3 master extern_learn; "+
		"ip neigh replace %[2]s lladdr %[1]s dev br0 nud noarp extern_learn", s.macOf("node3"), held4)
	s.must(s.Kill(t.Context(), "node3"))
	s.staysAt(s.soleHolder("node3"), "behind a switch that answers")
	s.doctorNames("node2", "this node holds 1 of 1")
}

// TestPublicLinkWithItsOwnRouter follows doctor's advice on a node that routes by source.
func TestPublicLinkWithItsOwnRouter(t *testing.T) {
	long(t)
	s := own(t, "ownlink", lab.Options{Nodes: 2, Managers: 1})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --publish 8080:80")
	// The client is behind the node's second router. The lab's own router doesn't know it.
	router := s.underlayNetns() + "-public"
	s.must(exec.Command("ip", "netns", "add", router).Run())
	s.outsideOK("ip -n %[1]s link add pub type veth peer name pub netns %[2]s; ip -n %[1]s link set pub up; "+
		"ip -n %[1]s addr add 192.0.2.1/24 dev pub; ip -n %[1]s addr add 203.0.113.9 dev pub", router, s.NodeList[0].Netns)
	t.Cleanup(func() { _ = exec.Command("ip", "netns", "del", router).Run() })
	s.ok("node1", "sh -ec 'ip addr add 192.0.2.11/24 dev pub; ip link set pub up; sysctl -qw net.ipv4.conf.pub.rp_filter=2; "+
		"ip route add default via 192.0.2.1 table 100; ip rule add from 192.0.2.11 lookup 100'")
	curl := func(limit string) error {
		return exec.Command("ip", "netns", "exec", router, "curl", "-sf", "-m", limit, "--noproxy", "*", "--interface",
			"203.0.113.9", "http://192.0.2.11:8080/").Run()
	}
	if curl("1") == nil {
		t.Fatal("the port answers without the advice")
	}
	s.doctorNames("node1", "by their own link")
	out := s.on("node1", "shoal", "doctor").out
	advice := regexp.MustCompile(`nft 'table .* lookup 100`).FindString(strings.Join(strings.Fields(out), " "))
	if r := s.on("node1", "sh", "-ec", advice); r.code != 0 || curl("30") != nil {
		t.Fatalf("the advice doesn't help: %s%s", r.err, out)
	}
	if r := s.on("node1", "shoal", "doctor"); r.code != 0 {
		t.Errorf("after the advice: %s", r.out)
	}
}

// TestRouteTakesTheImagesPort deploys the routes of labels without a port.
func TestRouteTakesTheImagesPort(t *testing.T) {
	long(t)
	s := withStackImage(t, own(t, "imageport", lab.Options{Nodes: 1, Containers: true}))
	exposed := map[string]any{"81/tcp": struct{}{}, "80/tcp": struct{}{}, "53/udp": struct{}{}}
	s.ok("node1", "shoal image load -i %s", build(t, "amd64", map[string]string{"whoami": bin + "/whoami"},
		map[string]any{"Entrypoint": []string{"/whoami"}, "ExposedPorts": exposed}).archive(t, "web:1"))
	s.inStack("shop", func(f stackFile) {
		labels := f.file("labels.yml", `services: {web: {image: "web:1", labels: [traefik.http.routers.a.rule=PathPrefix("/"), traefik.http.routers.a.entrypoints=web]}}`)
		f.file("stack.yml", f.ok("node1", "shoal route convert -c %s", labels))
		f.deploy("-c "+labels, 0)
		f.sees(f.underlayNetns(), f.addrOf("node1")+":80", "")
		f.deploy("-c "+labels, 0, "Nothing has changed")
		f.file("labels.yml", `services: {web: {image: "box:1"}}`)
		f.deploy("-c "+labels, 1, "which exposes none")
	})
}
