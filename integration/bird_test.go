package integration

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// routerConf is BIRD's configuration of a router that spreads packets over all nodes with a route.
const routerConf = `router id 172.30.0.254;
protocol device {}
protocol bfd {}
protocol kernel { ipv4 { export all; }; merge paths on; }
protocol kernel { ipv6 { export all; }; merge paths on; }
protocol bgp { local 172.30.0.254 as 65000; neighbor range 172.30.0.0/24 as 65001; dynamic name "a"; bfd on;
  ipv4 { import all; export none; }; }
protocol bgp { local fd00:172:30::fe as 65000; neighbor range fd00:172:30::/64 as 65001; dynamic name "b"; bfd on;
  ipv6 { import all; export none; }; }
`

// bird runs BIRD in a namespace until the test ends.
func (s site) bird(netns, conf string) {
	s.Helper()
	dir := s.TempDir()
	s.must(os.WriteFile(filepath.Join(dir, "conf"), []byte(conf), 0o600))
	cmd := exec.CommandContext(s.Context(), "ip", "netns", "exec", netns, "bird", "-f", "-c", "conf", "-s", "ctl")
	cmd.Dir, cmd.Stderr = dir, s.Output()
	s.must(cmd.Start())
	s.Cleanup(func() { _ = cmd.Wait() })
}

// TestAddressByRoute runs BIRD on each node with the configuration of the manual, and a router with ECMP.
func TestAddressByRoute(t *testing.T) {
	long(t)
	t.Parallel()
	const addr4, addr6 = "203.0.113.10", "2001:db8:5::10"
	s := holderLab(t, "bird", lab.Options{})
	manual, err := os.ReadFile("../docs/guides/floating-addresses.md")
	s.must(err)
	conf := regexp.MustCompile("(?s)```\n(# /etc/bird/bird.conf.*?)```").FindSubmatch(manual)
	if conf == nil {
		t.Fatal("docs/guides/floating-addresses.md has no configuration of BIRD")
	}
	s.outsideOK("sysctl -qw net.ipv4.fib_multipath_hash_policy=1 net.ipv6.fib_multipath_hash_policy=1")
	s.bird(s.underlayNetns(), routerConf)
	toLab := strings.NewReplacer("192.0.2.1", "172.30.0.254", "2001:db8::1", "fd00:172:30::fe")
	for _, n := range s.NodeList {
		s.bird(n.Netns, toLab.Replace(string(conf[1])))
	}
	routed := func(nodes ...int) {
		t.Helper()
		s.eventually(time.Minute, func() error {
			v4, v6 := s.outsideOK("ip route show %s", addr4), s.outsideOK("ip -6 route show %s", addr6)
			if strings.Count(v4, "via") != len(nodes) || strings.Count(v6, "via") != len(nodes) ||
				slices.ContainsFunc(nodes, func(n int) bool { return !strings.Contains(v4, fmt.Sprintf(".0.%d ", n)) }) {
				return fmt.Errorf("want routes to the nodes %v:\n%s%s", nodes, v4, v6)
			}
			return nil
		})
	}
	s.ok("node1", "shoal address create --announce route public %s %s", addr4, addr6)
	routed(1, 2, 3)
	v := s.visit(addr4+":8080", "["+addr6+"]:8080")
	s.restartAgent("node2")
	s.doctorNames("node2", "this node holds 1 of 1")
	v.lostNothing("a restart")

	s.ok("node1", "shoal node update --availability drain node3")
	routed(1, 2)
	v.recover()
	s.ok("node1", "shoal node update --availability active node3")
	routed(1, 2, 3)
	s.ok("node2", "nft 'add table inet test; add chain inet test c { type filter hook output priority 0; }; "+
		"add rule inet test c udp dport 4789 drop'")
	routed(1, 3)
	v.recover()
	s.ok("node2", "nft delete table inet test")
	routed(1, 2, 3)
	s.must(s.Kill(t.Context(), "node3"))
	routed(1, 2)
	v.recover()

	s.ok("node1", "shoal address rm public")
	routed()
	s.eventually(time.Minute, func() error {
		if got := s.ok("node1", "ip addr"); strings.Contains(got, "shroute") || strings.Contains(got, addr4) {
			return fmt.Errorf("node1 has leftovers:\n%s", got)
		}
		return nil
	})
}
