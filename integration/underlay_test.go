package integration

import (
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/link"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/fastpath/tc"
)

// testAddressOnLoopback: nodes have their address on lo, like hosts that are routed by BGP. The
// tasks' MTU, the host bypass and doctor's advice follow the device that sends.
func testAddressOnLoopback(t *testing.T, s site) {
	for _, n := range nodes[:2] {
		s.ok(n, "sh -ec 'ip addr add %[1]s/32 dev lo; ip addr del %[1]s/24 dev eth0; ip route add %[2]s dev eth0 src %[1]s'", s.addrOf(n), lab.Underlay)
	}
	s.ok("node1", "shoal init --encrypt=false --advertise-addr lo")
	s.ok("node2", "shoal join --advertise-addr lo --token %s %s", s.ok("node1", "shoal token show -q worker"), s.addrOf("node1"))
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node1 --network app -- sleep 1d")
	says := func(want string, command ...string) {
		s.Helper()
		s.eventually(slow(30*time.Second), func() error {
			if r := s.on("node1", command...); !strings.Contains(r.out, want) {
				return fmt.Errorf("%q doesn't say %q: %s%s", command, want, r.out, r.err)
			}
			return nil
		})
	}
	says("mtu 1450 ", "shoal", "exec", "c", "ip", "link", "show", "eth0")
	s.fair("between the nodes", s.inTask("c", "-n 5 http://web/"), 1)
	if tc.Probe() == nil && tc.CanBypass() {
		s.eventually(slow(30*time.Second), func() error { return nl.Do(s.Nodes()[0].Netns, hasBypass) })
	}
	s.switchRun("ip", "link", "set", "node2", "mtu", "1400")
	says("'ip link set dev eth0 mtu 1400'", "shoal", "doctor")
}

// hasBypass fails unless eth0 of the thread's namespace has a program at its ingress.
func hasBypass() error {
	dev, err := net.InterfaceByName("eth0")
	if err != nil {
		return err
	}
	on, err := link.QueryPrograms(link.QueryOptions{Target: dev.Index, Attach: ebpf.AttachTCXIngress})
	if err == nil && len(on.Programs) == 0 {
		err = errors.New("eth0 has no host bypass")
	}
	return err
}
