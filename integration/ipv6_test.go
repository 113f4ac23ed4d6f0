package integration

import (
	"fmt"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestIPv6Only: a cluster whose nodes have only IPv6 between them. A node dies, and comes back.
func TestIPv6Only(t *testing.T) {
	s := own(t, "six", lab.Options{Nodes: 3, IP: lab.IPv6, NoInit: true})
	a := s.addrOf("node1")
	s.fails("node1", "link-local", "shoal init --advertise-addr fe80::1%%eth0")
	s.ok("node1", "shoal init --advertise-addr [%s]:2377 --listen-addr [::]:2377", a)
	token := s.ok("node1", "shoal token show -q manager")
	s.fails("node2", "link-local", "shoal join --token %s [fe80::1%%eth0]:2377", token)
	s.ok("node2", "shoal join --token %s [%s]", token, a)
	s.ok("node3", "shoal join --token %s --advertise-addr eth0 [%s]:2377", token, a)
	if got := s.ok("node1", "shoal node ls"); strings.Count(got, lab.Underlay6.Addr().String()) != 3 {
		t.Errorf("node ls: %s", got)
	}
	s.ok("node1", "shoal net create --subnet 10.66.0.0/24 --subnet fd00:66::/64 app")
	s.whoami("web", 3, "--network app -p 8080:80 -p published=8081,target=80,mode=local")
	for _, n := range nodes {
		for port, servers := range map[string]int{"8080": 3, "8081": 1} {
			url := "http://[" + s.addrOf(n) + "]:" + port + "/"
			l := s.outsideLoad("-n", "30", url)
			s.fair(url, l, servers)
			if l.Clients[lab.Outside6.String()] != 30 {
				t.Errorf("%s: servers saw %v", url, l.Clients)
			}
		}
	}
	s.fails("node1", "127.0.0.1", "shoal run -d --network app -p [::1]:8082:80 -- sleep 10")
	s.ok("node1", "shoal run -d --node node1 --network app -p [%s]:8082:80 -- %s/whoami", a, bin)
	s.eventually(10*time.Second, func() error {
		if l := s.outsideLoad("-n", "1", "http://["+a+"]:8082/"); l.OK != 1 {
			return fmt.Errorf("a port at one address: %+v", l)
		}
		return nil
	})
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1000")
	for _, to := range []string{"http://web/", "http://[" + strings.Fields(s.ok("node1", "shoal exec c getent ahostsv6 web"))[0] + "]/"} {
		s.fair(to, s.inTask("c", "-n 30 %s", to), 3)
	}
	// Out of the cluster, from an address of the node. Beyond is nowhere, which shows at once.
	server := s.outsideProgram("whoami", "-http", "["+lab.Outside6.String()+"]:80", "-udp", "", "-tcp", "")
	defer server()
	s.eventually(10*time.Second, func() error {
		if l := s.inTask("c", "-n 1 http://[%s]/", lab.Outside6); l.Clients[a] != 1 {
			return fmt.Errorf("a task asks outside: %+v", l)
		}
		return nil
	})
	if l := s.inTask("c", "-n 1 -timeout 5s http://[2001:db8::1]/"); l.OK > 0 || l.Errors["network is unreachable"]+l.Errors["no route to host"] != 1 {
		t.Errorf("a task asks where no way leads: %+v", l)
	}
	// WireGuard over IPv6 and VXLAN take 130 octets of the underlay's 1500.
	if got := s.ok("node1", "shoal exec c ip link show eth0"); !strings.Contains(got, "mtu 1370") {
		t.Errorf("the link of a task: %s", got)
	}
	if err := s.Kill(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	s.eventually(30*time.Second, func() error {
		if n := len(s.running("web")); n != 3 {
			return fmt.Errorf("%d replicas run", n)
		}
		if l := s.inTask("c", "-n 10 http://web/"); l.Failed > 0 {
			return fmt.Errorf("after node3 died: %+v", l)
		}
		return nil
	})
	if err := s.Start(t.Context(), "node3"); err != nil {
		t.Fatal(err)
	}
	s.eventually(30*time.Second, func() error {
		if r := s.on("node3", "shoal", "doctor"); r.code != 0 || strings.Contains(r.out, "warn") {
			return fmt.Errorf("doctor: %s%s", r.out, r.err)
		}
		return nil
	})
}

// outsideProgram starts one of our tools outside of the cluster.
func (s site) outsideProgram(name string, args ...string) (stop func()) {
	s.Helper()
	cmd := exec.Command("ip", append([]string{"netns", "exec", "shoal-" + s.Name + "-underlay", filepath.Join(bin, name)}, args...)...)
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	return func() {
		_ = cmd.Process.Kill()
		_ = cmd.Wait()
	}
}
