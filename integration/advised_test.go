package integration

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
)

// TestAdvisedSetUp has what docs/operate/production.md advises, on the data path that users' kernels choose: rules, encryption
// and IPVS, with a floating address, a route, egress and a canary. All of it must work after an update, and after the
// death of the node that holds the address. The underlay has the smallest MTU, and the last node gets another address.
func TestAdvisedSetUp(t *testing.T) {
	if !inVM {
		t.Skip("needs IPVS: runs in the guest")
	}
	s := own(t, "advised", lab.Options{Nodes: 3, Managers: 1, MTU: 1280})
	_, vxlan, wireguard := s.tap("", false)
	p := s.partner()
	s.ok("node1", "shoal net create --policy deny --subnet 10.9.0.0/24 --subnet fd00:9::/64 app")
	s.ok("node1", "shoal address create public %s", held4)
	s.ok("node1", "shoal address move public node3")
	s.whoami("web", 2, "--network app --hostname v1 -p public:8080:80 --route http://web.test:80 --allow-from client:80 "+
		"--allow-from 172.30.0.0/24:80 --update-monitor 1s --constraint node.name!=node1")
	s.ok("node1", "shoal svc create --name client --network app --egress public --allow-to web:80 --allow-to %s "+
		"--constraint node.name==node1 -- sleep 1d", outsideAddr)
	s.ok("node1", "shoal run -d --name stranger --node node1 --network app -- sleep 1d")

	// works waits until the versions answer on every way, and checks the rules and the egress address.
	works := func(when string, versions ...string) {
		t.Helper()
		for way, ask := range map[string]func() load{
			"name":  func() load { return s.inTask("client.1", "-n 4 -timeout %s http://web/", slow(time.Second)) },
			"port":  func() load { return s.outsideLoad("-n", "4", "http://"+heldPort4+"/") },
			"route": func() load { return s.outsideLoad("-n", "4", "-host", "web.test", "http://"+held4+"/") },
		} {
			s.eventually(slow(20*time.Second), func() error {
				if l := ask(); l.Failed > 0 || strings.Join(keys(l.Hosts), " ") != strings.Join(versions, " ") {
					return fmt.Errorf("%s, by the %s: want answers of %v, got %+v", when, way, versions, l)
				}
				return nil
			})
		}
		if l := s.inTask("stranger", "-n 1 -timeout %s http://web/", slow(time.Second)); l.Errors["connection refused"] != 1 {
			t.Errorf("%s, a task that no rule names: %+v", when, l)
		}
		s.eventually(slow(10*time.Second), func() error {
			r := s.on("node1", words(fmt.Sprintf("shoal exec client.1 curl -sSm 8 http://%s:%d/", outsideAddr, partnerPort))...)
			if r.code != 0 {
				return fmt.Errorf("%s, egress: %s", when, r.err)
			}
			return nil
		})
	}
	works("at first", "v1")
	if len(s.procNet(s.ovns("node3", "app"), "ip_vs_conn")) < 2 {
		t.Error("IPVS has balanced no connection at the holder of the address")
	}
	if got := s.ok("node1", "shoal exec client.1 curl -6 -sm 60 -o /dev/null -w %%{size_download} http://web/bytes/50000"); got != "50000" {
		t.Errorf("a download over IPv6 has %s bytes", got)
	}
	s.ok("node1", "shoal svc update --canary 50%% --hostname v2 web")
	works("with a canary", "v1", "v2")
	s.ok("node1", "shoal svc promote web")
	works("after the update", "v2")

	s.readdress("node2", 32)
	s.says("shoal node ls", "ready active worker 172.30.0.32")

	s.must(s.Kill(t.Context(), "node3"))
	works("after the holder's death", "v2")
	s.eventually(slow(time.Minute), func() error {
		if on := s.nodesOf("web"); strings.Join(on, " ") != "node2 node2" {
			return fmt.Errorf("web runs on %v", on)
		}
		return nil
	})
	works("with the new replica", "v2")

	p.mu.Lock()
	defer p.mu.Unlock()
	if seen := p.seen["/"]; len(seen) != 1 || seen[held4] == 0 {
		t.Errorf("the client's requests came from %v, want only %s", seen, held4)
	}
	if v, w := vxlan.Load(), wireguard.Load(); v > 0 || w == 0 {
		t.Errorf("the underlay saw %d packets of VXLAN and %d of WireGuard", v, w)
	}
}
