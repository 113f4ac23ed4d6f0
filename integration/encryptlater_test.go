package integration

import (
	"bufio"
	"context"
	"fmt"
	"net"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
)

// overheard is in each line of a chatter.
const overheard = "anybody can read this "

// chatter sends long lines to whoami's line server from a namespace, on one open connection and on new ones. The
// function that it returns ends that, and fails the test if a line got no answer.
func (s site) chatter(netns, addr, word string) (stop func()) {
	s.Helper()
	dial := func() (c net.Conn, err error) {
		err = nl.Do(netns, func() (err error) {
			c, err = net.DialTimeout("tcp", addr, slow(10*time.Second))
			return err
		})
		return c, err
	}
	line := strings.Repeat(word, 20000/len(word))
	say := func(c net.Conn) error {
		_ = c.SetDeadline(time.Now().Add(slow(10 * time.Second)))
		if _, err := fmt.Fprintln(c, line); err != nil {
			return err
		}
		answer, err := bufio.NewReader(c).ReadString('\n')
		if err == nil && !strings.Contains(answer, line) {
			err = fmt.Errorf("the answer has only %d bytes", len(answer))
		}
		return err
	}
	open, err := dial()
	s.must(err)
	s.must(say(open))
	ctx, cancel := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		defer open.Close()
		var longest time.Duration
		for more := true; more; {
			more = sleep.For(ctx, slow(20*time.Millisecond)) // the last round begins after the stop
			began := time.Now()
			if err := say(open); err != nil {
				s.Errorf("%s: the open connection from %s to %s: %v", began.Format("15:04:05.000"), netns, addr, err)
				return
			}
			c, err := dial()
			if err == nil {
				err = say(c)
				c.Close()
			}
			if err != nil {
				s.Errorf("%s: a new connection from %s to %s: %v", began.Format("15:04:05.000"), netns, addr, err)
				return
			}
			longest = max(longest, time.Since(began))
		}
		s.Logf("the longest round to %s took %s", addr, longest.Round(time.Millisecond))
	})
	stop = sync.OnceFunc(func() { cancel(); wg.Wait() })
	s.Cleanup(stop)
	return stop
}

// firstAddr returns the first address that a name has for a task.
func (s site) firstAddr(task, database, name string) string {
	s.Helper()
	return strings.Fields(s.ok("node1", "shoal exec %s getent %s %s", task, database, name))[0]
}

// TestEncryptLater turns encryption on for a network with rules, multicast and a published port, under requests. It
// first meets a firewall, and then loses the leader. No connection is lost, and nothing can be read afterwards.
func TestEncryptLater(t *testing.T) {
	t.Parallel()
	s := casting{own(t, "later", lab.Options{Unencrypted: true})}
	s.ok("node1", "shoal net create --opt multicast --policy deny --subnet 10.9.0.0/24 --subnet fd00:9::/64 app")
	s.ok("node1", "shoal svc create -q --name client --network app --constraint node.name==node1 -- sleep 1d")
	s.whoami("web", 1, "--network app --constraint node.name==node2 --allow-from client --allow-from 172.30.0.0/24 -p 9001:9000")
	client := s.running("client")[0].Name
	plain, _, _ := s.tap(overheard, false)
	stops := []func(){
		s.chatter(s.netns("client.1"), s.firstAddr(client, "ahostsv4", "web")+":9000", overheard),
		s.chatter(s.netns("client.1"), "["+s.firstAddr(client, "ahostsv6", "web")+"]:9000", overheard),
		s.chatter(s.underlayNetns(), s.addrOf("node3")+":9001", "from outside "),
	}
	encrypted := func() string { return s.ok("node1", "shoal net inspect --format {{.Options}} app") }

	// A firewall for VXLAN inside of WireGuard holds the first step up, though the handshakes work.
	s.ok("node2", "nft 'add table inet fw; add chain inet fw in { type filter hook input priority 5; }; add rule inet fw in iifname shw* drop'")
	s.ok("node1", "shoal net update -d --opt encrypted app")
	s.says("no answer by WireGuard from node2", "shoal doctor")
	s.fails("node1", "no answer by WireGuard from node2", "shoal net update --opt encrypted --timeout %s app", slow(3*time.Second))
	if out := s.ok("node1", "shoal net ls -o wide --filter name=app"); !strings.Contains(out, "pending") || strings.Contains(encrypted(), "encrypted") {
		t.Errorf("while it waits: %s\n%s", out, encrypted())
	}
	s.says("waits for this node", "shoal doctor")
	s.ok("node1", "shoal net update --opt encrypted=false app")
	s.says("1450", "shoal exec "+client+" cat /sys/class/net/eth0/mtu")
	if plain.Load() == 0 {
		t.Fatal("the capture can't read the unencrypted network")
	}

	s.ok("node1", "shoal net update -d --opt encrypted app")
	s.ok("node2", "nft delete table inet fw")
	leader := s.leader()
	s.eventually(slow(10*time.Second), func() error { // each later step lasts only half a second, so any will do
		if out := s.ok("node1", "shoal net inspect app"); strings.Contains(out, `"encrypting": "accept"`) {
			return fmt.Errorf("still in the first step:\n%s", out)
		}
		return nil
	})
	s.restartAgent(leader)
	s.ok("node1", "shoal net update --opt encrypted --timeout %s app", slow(time.Minute))
	read := plain.Load()
	_, _, wireguard := s.tap("", false)
	if !strings.Contains(encrypted(), "encrypted") {
		t.Errorf("the options are %s", encrypted())
	}
	sender := s.open("client.1", "eth0", "239.1.1.1:5000", false)
	s.ok("node1", "shoal run -d --name stranger --node node3 --network app -- sleep 1d")
	s.delivers(sender, overheard, s.open("web.1", "eth0", "239.1.1.1:5000", true))
	if l := s.inTask("stranger", "-n 1 -timeout 500ms http://web/"); l.OK > 0 {
		t.Error("the rules no longer apply")
	}
	if out := s.ok("node1", "shoal trace %s web:80", client); !strings.Contains(out, "encrypted by WireGuard") {
		t.Errorf("trace: %s", out)
	}
	s.ok("node1", "shoal net rotate-keys --timeout %s", slow(time.Minute))
	for _, stop := range stops {
		stop()
	}
	if p, w := plain.Load()-read, wireguard.Load(); p > 0 || w == 0 {
		t.Errorf("afterwards the underlay saw %d readable packets, and %d of WireGuard", p, w)
	}
	if out := s.ok("node1", "shoal audit"); !strings.Contains(out, "network update") {
		t.Errorf("audit: %s", out)
	}
}

// TestEncryptClusterLater turns encryption on for a whole cluster, under requests. Afterwards the underlay sees no VXLAN
// at all, also of a new network, a new node and a node that was off.
func TestEncryptClusterLater(t *testing.T) {
	long(t)
	t.Parallel()
	for _, ip := range []string{lab.IPv4, lab.IPv6} {
		t.Run(ip, func(t *testing.T) {
			s := casting{own(t, "alllater", lab.Options{Managers: 1, IP: ip, NoInit: true})}
			s.ok("node1", "shoal init --encrypt=false --advertise-addr %s", s.addrOf("node1"))
			s.must(s.Join(t.Context(), &s.NodeList[1], false))
			s.ok("node1", "shoal run -d --name c1 --node node1 -- sleep 1d")
			s.ok("node1", "shoal svc create -q --name web --mode global --constraint node.name!=node1 -- %s/whoami", bin)
			stop := s.chatter(s.netns("c1"), s.firstAddr("c1", "ahostsv4", "web")+":9000", overheard)

			// A node without an agent still sends, so it holds the change up.
			s.must(s.KillAgent("node2"))
			s.fails("node1", "node node2 ", "shoal cluster update --encrypt --timeout 1s")
			s.startAgent("node2")
			s.ok("node1", "shoal cluster update --encrypt --timeout %s", slow(time.Minute))
			plain, vxlan, wireguard := s.tap(overheard, true)
			s.says("for all networks, with keys", "shoal info")
			s.ok("node1", "shoal net create later")
			s.ok("node1", "shoal net connect later c1")
			s.ok("node1", "shoal net connect later web")
			s.fair("on a new network", s.inTask("c1", "-n 10 http://web.later/"), 1)
			stop()

			s.must(s.Join(t.Context(), &s.NodeList[2], false))
			s.must(s.Kill(t.Context(), "node2"))
			s.startAgent("node2")
			s.eventually(slow(time.Minute), func() error {
				if l := s.inTask("c1", "-n 20 http://web/"); l.Failed > 0 || len(l.Hosts) != 2 {
					return fmt.Errorf("%+v", l)
				}
				return nil
			})
			mtu, far := s.ok("node1", "shoal exec c1 cat /sys/class/net/eth0/mtu"), s.running("web")[0].Name
			s.ok("node1", "shoal exec c1 sh -c 'ping -c 1 -W 20 -M do -s $((%s - 28)) %s'", mtu, far)
			s.eventually(slow(30*time.Second), func() error {
				if r := s.on("node1", "shoal", "doctor"); r.code != 0 {
					return fmt.Errorf("doctor: %s", r.out)
				}
				return nil
			})
			if p, v, w := plain.Load(), vxlan.Load(), wireguard.Load(); p+v > 0 || w == 0 {
				t.Errorf("the underlay saw %d readable packets, %d of VXLAN and %d of WireGuard", p, v, w)
			}
		})
	}
}
