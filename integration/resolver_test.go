package integration

import (
	"fmt"
	"net"
	"net/netip"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/dns/dnstest"
)

// TestInternalNames: the first resolver knows internal names and is slow, the second
// says at once that there are none. Both change names to lower case.
func TestInternalNames(t *testing.T) {
	s := shared(t)
	const second = "172.30.0.253"
	if _, err := s.client("ip", "addr", "add", second+"/32", "dev", "br0"); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if _, err := s.client("ip", "addr", "del", second+"/32", "dev", "br0"); err != nil {
			t.Error(err)
		}
	})
	for i, name := range []string{"db.corp.test", "www.example.test"} {
		var pc net.PacketConn
		err := nl.Do("shoal-"+s.Name+"-underlay", func() (err error) {
			pc, err = net.ListenPacket("udp4", []string{outsideAddr, second}[i]+":53")
			return err
		})
		if err != nil {
			t.Fatal(err)
		}
		dnstest.Resolver(t, pc, name, netip.AddrFrom4([4]byte{192, 0, 2, byte(i + 1)}), 300*time.Millisecond)
	}
	s.ok("node1", "shoal run -d --name c --dns %s --dns %s -- sleep 1000", outsideAddr, second)
	for range 2 {
		if got := s.ok("node1", "shoal exec c getent ahostsv4 DB.corp.test"); !strings.HasPrefix(got, "192.0.2.1 ") {
			t.Errorf("an internal name: %s", got)
		}
	}
}

// program runs whoami on a node, outside of Shoal, until the test ends.
func (s site) program(node, at string) {
	s.Helper()
	cmd := exec.Command(filepath.Join(bin, "shoal"), "lab", "exec", "--name", s.Name, node, "--", filepath.Join(bin, "whoami"), "-http", at, "-udp", "", "-tcp", "")
	if err := cmd.Start(); err != nil {
		s.Fatal(err)
	}
	s.Cleanup(func() {
		_ = cmd.Process.Signal(syscall.SIGTERM)
		_ = cmd.Wait()
	})
	if strings.HasPrefix(at, ":") {
		at = "127.0.0.1" + at
	}
	s.eventually(10*time.Second, func() error {
		if r := s.on(node, "curl", "-sm2", "http://"+at); r.code != 0 || !strings.Contains(r.out, `"server":"`+at+`"`) {
			return fmt.Errorf("%s on %s: %d %s", at, node, r.code, r.out)
		}
		return nil
	})
}

// TestPort53BesideALocalResolver: one that listens on 127.0.0.53 only, before the port is
// published or after it.
func TestPort53BesideALocalResolver(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.program("node2", "127.0.0.53:53")
	if r := s.on("node1", append([]string{"shoal"}, words("svc create --name ns --replicas 2 --network app -p 53:80 -- "+bin+"/whoami")...)...); r.code != 0 || strings.Contains(r.err, "warning") {
		t.Errorf("svc create: %d %s%s", r.code, r.out, r.err)
	}
	s.program("node3", "127.0.0.53:53")
	for _, n := range []string{"node1", "node2", "node3"} {
		s.fair(n, s.outsideLoad("-n", "20", "http://"+s.addrOf(n)+":53/"), 2)
		if r := s.on(n, "shoal", "doctor"); r.code != 0 {
			t.Errorf("%s: doctor: %s%s", n, r.out, r.err)
		}
	}
}

// TestHostGateway: a program of the node answers its tasks at a name, but for those on
// internal networks alone, and agents don't.
func TestHostGateway(t *testing.T) {
	s := shared(t)
	s.ok("node1", "shoal net create app")
	s.ok("node1", "shoal net create --internal inner")
	s.program("node1", ":8150")
	const add = "host.docker.internal:host-gateway"
	s.ok("node1", "shoal run -d --name c1 --network app --add-host %s -- sleep 1000", add)
	s.ok("node1", "shoal run -d --name c2 --network inner --add-host %s -- sleep 1000", add)
	s.ok("node1", "shoal svc create --name made --constraint node.name==node1 --network app --host %s -- %s/whoami", add, bin)
	s.ok("node1", "shoal svc create --name changed --update-monitor 1ms --constraint node.name==node1 --network app -- %s/whoami", bin)
	s.ok("node1", "shoal svc update --host-add %s changed", add)
	for _, k := range []struct {
		task, port string
		code       int
	}{{"c1", "8150", 0}, {"made.1", "8150", 0}, {"changed.1", "8150", 0}, {"c2", "8150", 7}, {"c1", "2377", 7}, {"c1", "7946", 7}} {
		if r := s.on("node1", "shoal", "exec", k.task, "curl", "-sSm5", "http://host.docker.internal:"+k.port+"/"); r.code != k.code {
			t.Errorf("%s asks port %s: exit status %d, want %d: %s%s", k.task, k.port, r.code, k.code, r.out, r.err)
		}
	}
}
