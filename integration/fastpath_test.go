package integration

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/plane/fastpath/tc"
)

// onPath runs tests of the shared lab, which has --fast-path auto, in a lab with another value.
func onPath(t *testing.T, path string, tests map[string]func(*testing.T)) {
	was := theLab
	theLab = &sharedLab{options: lab.Options{Unencrypted: true, Name: "fp" + path[:3], AgentArgs: []string{"--fast-path=" + path}}}
	defer func() {
		if err := theLab.remove(); err != nil {
			t.Error(err)
		}
		theLab = was
	}()
	for name, test := range tests {
		t.Run(name, test)
	}
}

// TestRulesAlone: networks are isolated without the fast path, too.
func TestRulesAlone(t *testing.T) {
	onPath(t, "off", map[string]func(*testing.T){"Isolation": TestIsolation, "ForgedPackets": TestForgedPackets})
}

// TestIsolationOnEachPath repeats all tests of isolation and raw packets with the other values of
// --fast-path.
func TestIsolationOnEachPath(t *testing.T) {
	long(t)
	for _, path := range []string{"off", "network"} {
		t.Run(path, func(t *testing.T) {
			onPath(t, path, map[string]func(*testing.T){
				"Isolation": TestIsolation, "ForgedPackets": TestForgedPackets, "NoWayBetweenNetworks": TestNoWayBetweenNetworks,
				"NobodySaysWhatIsTooBig": TestNobodySaysWhatIsTooBig, "PortsAreNotTaken": TestPortsAreNotTaken,
				"MadeUpNeighbours": TestMadeUpNeighbours, "NoWayAroundRules": TestNoWayAroundRules,
				"InternalAndICC": TestInternalAndICC, "Policy": TestPolicy,
			})
		})
	}
}

// TestDevicesAreReadyForTheFastPath: a device drops packets while its qdiscs change. So it has its
// qdisc from the start, and keeps it.
func TestDevicesAreReadyForTheFastPath(t *testing.T) {
	if err := tc.Probe(); err != nil {
		t.Skipf("the kernel has no fast path: %v", err)
	}
	s := shared(t)
	s.ok("node1", "shoal net create --policy deny strict")
	s.ok("node1", "shoal run -d --name c1 --node node1 --network strict -- sleep 1d")
	qdiscs := s.ok("node1", "tc qdisc") + s.ok("node1", "tc -n %s qdisc", s.ovns("node1", "strict"))
	for _, dev := range []string{"vx", "out", "shp", "sho"} {
		if !strings.Contains(qdiscs, "clsact ffff: dev "+dev) {
			t.Errorf("device %s has no clsact qdisc:\n%s", dev, qdiscs)
		}
	}
}

// testHostBypass: agents set the bypass up, also after a restart; trace and flows know its
// connections; and it stays when a service gets rules.
func testHostBypass(t *testing.T, s site) {
	if !tc.CanBypass() {
		t.Skip("the kernel has no host bypass")
	}
	s.ok("node1", "shoal net create app")
	s.whoami("web", 1, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c1 --network app -- sleep 1d")
	byKernel := func() int {
		n, err := strconv.Atoi(s.ok("node2", "ip netns exec %s cat /sys/class/net/vx/statistics/tx_packets", s.ovns("node2", "app")))
		if err != nil {
			t.Fatal(err)
		}
		return n
	}
	expect := func() {
		t.Helper()
		s.eventually(30*time.Second, func() error {
			before := byKernel()
			if l := s.inTask("c1", "-n 200 http://web/"); l.Failed > 0 {
				return fmt.Errorf("%+v", l)
			}
			n, way := byKernel()-before, s.ok("node1", "shoal trace c1 web:80")
			// Each answer has a SYN, which never takes the bypass, and at least two more packets.
			if n >= 500 || !strings.Contains(way, "host bypass") {
				return fmt.Errorf("no bypass: the VXLAN device sent %d packets of 200 answers, and trace says %s", n, way)
			}
			return nil
		})
	}
	expect()
	if out := s.ok("node1", "shoal flows"); !strings.Contains(out, "c1") {
		t.Errorf("flows: %s", out)
	}
	line := s.line("c1", "web", 9000)
	defer line.close()
	line.say("before")
	if err := s.KillAgent("node2"); err != nil {
		t.Fatal(err)
	}
	line.say("without an agent")
	if err := s.Start(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	expect()
	line.say("with the next agent")
	s.whoami("db", 1, "--network app --allow-from web")
	expect()
	line.say("with rules")
}

// TestBusyNetwork: connections that take the shortcuts of a busy network are balanced in turn. None
// fails when an agent is killed, or when the network gets rules and loses them.
func TestBusyNetwork(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "busy", lab.Options{Unencrypted: true, Nodes: 2})
	s.ok("node1", "shoal net create app")
	s.whoami("web", 2, "--network app --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c1 --network app -- sleep 1d")
	if l := s.inTask("c1", "-n 2000 http://web/"); l.Failed > 0 || !slices.Equal(slices.Collect(maps.Values(l.Hosts)), []int{1000, 1000}) {
		t.Errorf("2,000 connections to two replicas: %+v", l)
	}
	changed := make(chan struct{})
	var clients sync.WaitGroup
	defer clients.Wait()
	defer close(changed)
	for range 2 { // one runs while the other starts
		clients.Go(func() {
			for {
				select {
				case <-changed:
					return
				default:
				}
				if l := s.inTask("c1", "-n 1500 http://web/"); l.Failed > 0 {
					t.Errorf("during the changes: %+v", l)
				}
			}
		})
	}
	for range 2 {
		s.whoami("db", 1, "--network app --allow-from web")
		s.ok("node1", "shoal svc rm db")
		if l := s.inTask("c1", "-n 500 http://web/"); l.Failed > 0 {
			t.Errorf("without rules: %+v", l)
		}
	}
	if err := errors.Join(s.KillAgent("node2"), s.Start(t.Context(), "node2")); err != nil {
		t.Fatal(err)
	}
	s.ok("node1", "shoal svc scale web=3")
	s.ok("node1", "shoal svc update --allow-from-add app:80 web")
}
