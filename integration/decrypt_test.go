package integration

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/versionstest"
)

// confidential is in each line of a chatter whose network stays encrypted.
const confidential = "nobody may read this "

// dropOnCard has a node drop the packets that arrive at its card and match a rule. The function that it returns ends that.
func (s site) dropOnCard(node, match string) (undo func()) {
	s.Helper()
	s.ok(node, "nft 'add table inet fw; add chain inet fw in { type filter hook input priority 5; }; add rule inet fw in iifname eth0 %s drop'", match)
	return func() { s.ok(node, "nft delete table inet fw") }
}

// becomesHealthy waits until doctor finds nothing on a node.
func (s site) becomesHealthy(node string) {
	s.Helper()
	s.eventually(slow(30*time.Second), func() error {
		if r := s.on(node, "shoal", "doctor"); r.code != 0 || strings.Contains(r.out, "encryption is being") {
			return fmt.Errorf("doctor: %s", r.out)
		}
		return nil
	})
}

// TestTurnEncryptionOff turns the encryption of a cluster off, on and off, under requests. The cluster was created
// encrypted. It first meets a firewall, and later loses the leader. No connection is lost, and a network with its own option
// stays unreadable.
func TestTurnEncryptionOff(t *testing.T) {
	long(t)
	t.Parallel()
	for ip, mtu := range map[string]string{lab.IPv4: "1450", lab.IPv6: "1430"} {
		t.Run(ip, func(t *testing.T) {
			s := casting{own(t, "decrypt", lab.Options{IP: ip, NoInit: true})}
			s.ok("node1", "shoal init --advertise-addr %s", s.addrOf("node1"))
			for i := 1; i < 3; i++ {
				s.must(s.Join(t.Context(), &s.NodeList[i], true))
			}
			s.ok("node1", "shoal net create --opt encrypted secure")
			s.ok("node1", "shoal run -d --name c1 --node node1 -- sleep 1d")
			s.ok("node1", "shoal run -d --name c2 --node node1 --network secure -- sleep 1d")
			s.whoami("web", 1, "--constraint node.name==node2 -p 9001:9000")
			s.whoami("vault", 1, "--network secure --constraint node.name==node2")
			plain, _, _ := s.tap(overheard, false)
			leaked, _, _ := s.tap(confidential, false)
			stopVault := s.chatter(s.netns("c2"), s.firstAddr("c2", "ahostsv4", "vault")+":9000", confidential)
			stops := []func(){
				s.chatter(s.netns("c1"), s.firstAddr("c1", "ahostsv4", "web")+":9000", overheard),
				s.chatter(s.netns("c1"), s.firstAddr("c1", "ahostsv4", "tasks.web")+":9000", overheard),
			}
			if ip == lab.IPv4 {
				stops = append(stops, s.chatter(s.underlayNetns(), s.addrOf("node3")+":9001", "from outside "))
			}
			update := func(flags string) { s.ok("node1", "shoal cluster update %s --timeout %s", flags, slow(time.Minute)) }
			// readable waits until the chatters' lines are readable, or checks that no further one is.
			readable := func(want bool) {
				t.Helper()
				_, _, wireguard := s.tap("", false)
				was := plain.Load()
				s.eventually(slow(10*time.Second), func() error {
					enough := wireguard.Load() >= 200
					if want {
						enough = plain.Load() >= was+20
					}
					if !enough {
						return fmt.Errorf("the underlay saw %d readable packets, and %d of WireGuard", plain.Load()-was, wireguard.Load())
					}
					return nil
				})
				if !want && plain.Load() > was {
					t.Fatalf("the underlay saw %d readable packets", plain.Load()-was)
				}
			}

			// A firewall that only lets WireGuard through holds the first step up.
			open := s.dropOnCard("node2", "udp dport 4789")
			s.ok("node1", "shoal cluster update --encrypt=false -d")
			s.says("no answer by plain VXLAN from node2: open UDP port 4789", "shoal doctor")
			s.fails("node1", "no answer by plain VXLAN", "shoal cluster update --encrypt=false --timeout %s", slow(2*time.Second))
			update("--encrypt")
			if n := plain.Load(); n > 0 {
				t.Fatalf("the underlay saw %d readable packets before any step sent them", n)
			}
			open()

			update("--encrypt=false")
			readable(true)
			s.says(mtu, "shoal exec c1 cat /sys/class/net/eth0/mtu")
			for _, task := range []string{"c1", "web.1"} { // a step's lower MTU stays in the kernel's cache for ten minutes
				s.ok("node1", "ip -n %s route flush cache", s.netns(task))
			}
			s.ok("node1", "shoal exec c1 sh -c 'ping -c 1 -W 20 -M do -s $((%s - 28)) %s'", mtu, s.running("web")[0].Name)
			update("--encrypt")
			readable(false)

			// The change is reversed while nodes send plain packets, and then goes on under a new leader.
			s.ok("node1", "shoal cluster update --encrypt=false -d")
			readable(true)
			s.ok("node1", "shoal cluster update --encrypt -d")
			s.ok("node1", "shoal cluster update --encrypt=false -d")
			s.restartAgent(s.leader())
			update("--encrypt=false")
			readable(true)
			stopVault()
			if n := leaked.Load(); n > 0 {
				t.Errorf("the underlay saw %d readable packets of the network with its own option", n)
			}

			// Without an encrypted network, the cluster needs no WireGuard.
			stops = append(stops, s.chatter(s.netns("c2"), s.firstAddr("c2", "ahostsv4", "vault")+":9000", confidential))
			s.ok("node1", "shoal net update --opt encrypted=false --timeout %s secure", slow(time.Minute))
			s.dropOnCard("node2", "udp dport 7947-7948")
			readable(true)
			for _, stop := range stops {
				stop()
			}
			s.becomesHealthy("node2")
			if out := s.ok("node2", "shoal doctor"); strings.Contains(out, "7947") {
				t.Errorf("doctor asks for WireGuard's ports: %s", out)
			}
			s.must(s.Kill(t.Context(), "node2"))
			s.startAgent("node2")
			s.eventually(slow(time.Minute), func() error {
				if l := s.inTask("c1", "-n 10 http://web/"); l.Failed > 0 {
					return fmt.Errorf("after a boot: %+v", l)
				}
				return nil
			})
		})
	}
}

// TestUpgradeEncryptsPublicCluster upgrades a cluster with public addresses, under requests. Nothing changes for its tasks
// while an older worker and a firewall hold the encryption up.
func TestUpgradeEncryptsPublicCluster(t *testing.T) {
	versionstest.Need(t)
	t.Parallel()
	now := filepath.Join(bin, "shoal")
	s := casting{site{t, &lab.Lab{Binary: filepath.Join(t.TempDir(), "shoal")}}}
	s.install(versionstest.Shoal(t, repo))
	s.site = own(t, "uppublic", lab.Options{Nodes: 2, Managers: 1, Public: true, Binary: s.Binary})
	s.ok("node1", "shoal run -d --name c1 --node node1 -- sleep 1d")
	s.whoami("web", 1, "--constraint node.name==node2")
	plain, _, _ := s.tap(overheard, false)
	stop := s.chatter(s.netns("c1"), s.firstAddr("c1", "ahostsv4", "web")+":9000", overheard)
	open := s.dropOnCard("node2", "udp dport 7947-7948")
	s.says("has a public address, so all overlay networks will be encrypted", now+" upgrade check")

	s.install(now)
	s.restart("node1")
	s.says("because a node has a public address", "shoal info")
	s.restart("node2")
	s.says("no answer by WireGuard from node2: open UDP ports 7947 and 7948", "shoal doctor")
	s.ok("node1", "shoal net create meanwhile")
	if out := s.ok("node1", "shoal net inspect default meanwhile"); strings.Contains(out, "encrypt") {
		t.Errorf("while a firewall holds the change up: %s", out)
	}
	if mtu := s.ok("node1", "shoal exec c1 cat /sys/class/net/eth0/mtu"); mtu != "1450" || plain.Load() == 0 {
		t.Errorf("meanwhile the MTU is %s, and the underlay saw %d readable packets", mtu, plain.Load())
	}

	open()
	s.site.says("shoal info", "for all networks, with keys")
	s.becomesHealthy("node1")
	read := plain.Load()
	stop() // after one more round
	if n := plain.Load() - read; n > 0 {
		t.Errorf("afterwards the underlay saw %d readable packets", n)
	}

	// The admin has the last word.
	s.ok("node1", "shoal cluster update --encrypt=false --timeout %s", slow(time.Minute))
	s.restart("node1")
	s.says("no network is encrypted", "shoal info")
}
