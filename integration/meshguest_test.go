package integration

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestMeshInKernel has the kernel's WireGuard on a direct way through a NAT, and with wireguard-go at the end of a relayed way.
func TestMeshInKernel(t *testing.T) {
	long(t)
	if !inVM {
		t.Skip("needs WireGuard: runs in the guest")
	}
	s := own(t, "meshk", lab.Options{Nodes: 3, Managers: 1, Mesh: true, Sites: []lab.Site{
		{Name: "home", Nodes: []string{"node2"}}, {Name: "office", Nodes: []string{"node3"}, NAT: lab.NATRandom},
	}})
	s.Args = append(s.Args, "--wireguard", "userspace") // node3 gets the other kind
	if err := errors.Join(s.KillAgent("node3"), s.Start(t.Context(), "node3")); err != nil {
		t.Fatal(err)
	}
	s.eventually(slow(20*time.Second), func() error {
		if out := s.ok("node3", "shoal info"); !strings.Contains(out, "wireguard-go") {
			return fmt.Errorf("info: %s", out)
		}
		return nil
	})
	plain, vxlan, _ := s.tap("Host: web", true)
	if out := s.ok("node2", "shoal info"); !strings.Contains(out, "WireGuard of the kernel") {
		t.Fatalf("info: %s", out)
	}
	s.ok("node1", "shoal net create --opt encrypted app")
	s.whoami("web", 1, "--network app -p 8080:80 --constraint node.name==node2")
	s.ok("node1", "shoal run -d --name c --node node3 --network app -- sleep 1d")
	s.awaitWay("node1", "node3", "node2", "relay", "changes ports")
	line := s.echoFrom("node3", "c", "web")
	line.echo(64 << 10)
	if l := s.outsideLoad("-n", "3", "http://"+s.addrOf("node1")+":8080/"); l.Failed > 0 || l.Clients[s.Gateway().String()] != 3 {
		t.Errorf("the port at the server: %+v", l)
	}

	// A direct way passes no process, so it works while both stand still.
	shortcut := func() {
		s.eventually(slow(20*time.Second), func() error {
			for node, other := range map[string]string{"node1": "203.0.113.25", "node2": s.addrOf("node1")} {
				if out := s.ok(node, "wg show shmesh endpoints"); !strings.Contains(out, other) {
					return fmt.Errorf("%s sends to %s", node, out)
				}
			}
			return nil
		})
	}
	shortcut()
	s.ok("node1", "sh -c 'kill -STOP %[1]d %[2]d; ping -c 1 -W 5 -M do -s 1384 240.85.0.2; r=$?; kill -CONT %[1]d %[2]d; exit $r'",
		s.meshPIDs("node1")[0], s.meshPIDs("node2")[0])

	asker{s, s.outsideNetns(), "http://" + s.addrOf("node1") + ":8080/"}.survives("another address at home", repairTime, func() error {
		_, err := s.ReaddressSite(t.Context(), "home")
		return err
	}, func() { line.echo(8000) })
	shortcut()
	if err := s.ChangeSite(t.Context(), "office", func(x *lab.Site) { x.NoUDP = true }); err != nil {
		t.Fatal(err)
	}
	line.echo(8000)
	s.awaitWay("node1", "node3", "node2", "relay-tcp", "UDP is blocked at node3")
	s.fair("by TCP", s.inTask("c", "-n 3 -timeout %s http://web/", slow(2*time.Second)), 1)
	if p, v := plain.Load(), vxlan.Load(); p+v > 0 {
		t.Errorf("the underlay saw %d requests and %d packets of VXLAN", p, v)
	}
}
