package integration

import (
	"bytes"
	"context"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/spec"
)

// TestNoWireGuard: a node that can't encrypt runs no task of an encrypted network, and says why.
func TestNoWireGuard(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "nowg", lab.Options{Unencrypted: true, Nodes: 1, AgentArgs: []string{"--encryption-port", "0"}})
	s.ok("node1", "shoal net create --opt encrypted app")
	s.ok("node1", "shoal svc create -d --name web --network app -- sleep 1d")
	s.eventually(slow(10*time.Second), func() error {
		if out := s.ok("node1", "shoal svc ps --no-trunc web"); !strings.Contains(out, "no node has WireGuard, which encrypted network app needs") {
			return fmt.Errorf("%s", out)
		}
		return nil
	})
	s.fails("node1", "has no WireGuard", "shoal run --network app -- true")
	s.ok("node1", "shoal run -d --name c1 -- sleep 1d")
	s.fails("node1", "has no WireGuard", "shoal net connect app c1")
	if out := s.on("node1", "shoal", "doctor").out; !strings.Contains(out, "runs no tasks on encrypted networks") {
		t.Errorf("doctor: %s", out)
	}
	s.fails("node1", "nothing to encrypt", "shoal net create --driver bridge --opt encrypted b")
}

// tap counts what can be read on the underlay: packets with a text, and VXLAN of encrypted
// networks, or of all networks.
func (s site) tap(text string, all bool) (plain, vxlan, wireguard *atomic.Int64) {
	s.Helper()
	plain, vxlan, wireguard = &atomic.Int64{}, &atomic.Int64{}, &atomic.Int64{}
	fd := s.packetSocket()
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20)
	_ = unix.SetsockoptTimeval(fd, unix.SOL_SOCKET, unix.SO_RCVTIMEO, &unix.Timeval{Usec: 100000})
	ctx, stop := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		buf := make([]byte, 1<<16)
		for ctx.Err() == nil {
			n, _, err := unix.Recvfrom(fd, buf, 0)
			if err != nil || n < 50 {
				continue
			}
			if bytes.Contains(buf[:n], []byte(text)) {
				plain.Add(1)
			}
			var udp []byte
			switch kind := binary.BigEndian.Uint16(buf[12:]); {
			case kind == unix.ETH_P_IP && buf[23] == unix.IPPROTO_UDP:
				udp = buf[34:]
			case kind == unix.ETH_P_IPV6 && buf[20] == unix.IPPROTO_UDP:
				udp = buf[54:]
			default:
				continue
			}
			switch port := binary.BigEndian.Uint16(udp[2:]); {
			case port == 4789 && (all || udp[12] == spec.EncryptedVNI>>16):
				vxlan.Add(1)
			case port == spec.DefaultEncryptionPort || port == spec.DefaultEncryptionPort+1:
				wireguard.Add(1)
			}
		}
	})
	s.Cleanup(func() {
		stop()
		wg.Wait()
	})
	return plain, vxlan, wireguard
}

// TestEncryptedTraffic is the short form of TestEncryptedNetwork: requests between two nodes are answered, and
// the underlay sees only WireGuard. One network is encrypted from its start, and one later. The second node has
// WireGuard in userspace, and in the guest the first has the kernel's. There the two then change to ESP.
func TestEncryptedTraffic(t *testing.T) {
	s := own(t, "wg", lab.Options{Unencrypted: true, Nodes: 2, Managers: 1})
	s.Args = append(s.Args, "--wireguard", "userspace", "--cipher", "wireguard")
	s.restartAgent("node2")
	s.ok("node1", "shoal net create --opt encrypted app")
	s.ok("node1", "shoal net create later")
	s.whoami("web", 1, "--network app --network later --constraint node.hostname==node2")
	s.ok("node1", "shoal run -d --name c1 --node node1 --network app --network later -- sleep 1d")
	s.ok("node1", "shoal net update --opt encrypted --timeout %s later", slow(time.Minute))
	plain, vxlan, wireguard := s.tap("Host: web", false)
	ask := func() {
		for _, network := range []string{"app", "later"} {
			s.fair("on network "+network, s.inTask("c1", "-n 10 -timeout %s http://web.%s/", slow(2*time.Second), network), 1)
			s.fair("by UDP on network "+network, s.inTask("c1", "-n 3 -timeout %s udp://web.%s:9000", slow(2*time.Second), network), 1)
		}
	}
	ask()
	s.awaitWay("node1", "node2", "node1", "wireguard", "--cipher wireguard")
	if inVM {
		s.Args = append(s.Args, "--cipher", "auto")
		s.restartAgent("node2")
		s.awaitWay("node1", "node1", "node2", "esp", "")
		s.awaitWay("node1", "node2", "node1", "esp", "")
		wire := s.tapESP()
		ask()
		if wire.seen() < 20_000 {
			t.Errorf("only %d bytes have passed by ESP", wire.seen())
		}
	}
	if p, v, w := plain.Load(), vxlan.Load(), wireguard.Load(); p+v > 0 || w == 0 {
		t.Errorf("the underlay saw %d readable requests, %d packets of VXLAN and %d of WireGuard", p, v, w)
	}
	for node, kind := range map[string]string{"node1": "in the kernel", "node2": "in userspace"} {
		if out := s.ok(node, "shoal info"); !strings.Contains(out, "WireGuard "+kind) && (inVM || node == "node2") {
			t.Errorf("%s should have WireGuard %s: %s", node, kind, out)
		}
	}
}

// TestFirstEncryptedRequests: a new service answers all nodes at once. A published port makes them start their
// handshakes together, and between distant nodes these cross.
func TestFirstEncryptedRequests(t *testing.T) {
	t.Parallel()
	s := own(t, "shake", lab.Options{Unencrypted: true, Nodes: 3, Sites: []lab.Site{
		{Name: "a", Nodes: []string{"node2"}, NAT: lab.NATOpen, Delay: 20 * time.Millisecond},
		{Name: "b", Nodes: []string{"node3"}, NAT: lab.NATOpen, Delay: 20 * time.Millisecond},
	}})
	s.ok("node1", "shoal net create --opt encrypted app")
	s.whoami("web", 3, "--network app --publish 8080:80")
	for _, node := range []string{"node2", "node1"} {
		s.fair("from "+node, s.parseLoad(s.ok(node, "shoal run --rm --network app -- %s/load -n 6 http://web/", bin)), 3)
	}
}

// TestEncryptedNetwork: nobody on the underlay can read a packet of an encrypted network, from
// its creation on, while a node joins, keys are rotated, and agents and nodes die and come
// back. Connections survive a rotation.
func TestEncryptedNetwork(t *testing.T) {
	long(t)
	t.Parallel()
	t.Run("one network, IPv4", func(t *testing.T) { encryptedNetwork(t, lab.IPv4, false) })
	t.Run("all networks, IPv6", func(t *testing.T) { encryptedNetwork(t, lab.IPv6, true) })
}

func encryptedNetwork(t *testing.T, ip string, all bool) {
	s := own(t, "enc", lab.Options{Nodes: 2, IP: ip, NoInit: true})
	plain, vxlan, wireguard := s.tap("Host: web", all)
	quiet := func(when string) {
		t.Helper()
		t.Log(when)
		if p, v := plain.Load(), vxlan.Load(); p+v > 0 {
			t.Fatalf("%s: %d requests could be read, and %d packets were not encrypted", when, p, v)
		}
	}
	s.ok("node1", "shoal init --encrypt=%t --advertise-addr %s", all, s.addrOf("node1"))
	if all {
		s.ok("node1", "shoal net create app")
	} else {
		s.ok("node1", "shoal net create --opt encrypted app")
	}
	s.ok("node1", "shoal svc create -q --name web --mode global --network app -- %s/whoami", bin)
	s.ok("node1", "shoal run -d --name c1 --network app -- sleep 1d")
	ask := func(when string, servers int) {
		t.Helper()
		s.fair(when, s.inTask("c1", "-n 30 -timeout %s http://web/", slow(2*time.Second)), servers)
		quiet(when)
	}
	// Requests run while a node comes, so its replica is asked from its first moment.
	awaitNode2 := func() {
		t.Helper()
		s.eventually(slow(time.Minute), func() error {
			s.inTask("c1", "-n 30 -timeout %s http://web/", slow(2*time.Second))
			if n := len(s.running("web")); n != 2 {
				return fmt.Errorf("%d replicas run", n)
			}
			return nil
		})
	}
	ask("on one node", 1)
	if err := s.Join(t.Context(), &s.NodeList[1], false); err != nil {
		t.Fatal(err)
	}
	awaitNode2()
	ask("after a node has joined", 2)
	if wireguard.Load() == 0 {
		t.Fatal("no packet was seen")
	}
	var far string
	for _, x := range s.running("web") {
		if x.NodeName != "node1" {
			far = x.Name
		}
	}
	if out := s.ok("node1", "shoal trace c1 %s:80", far); !strings.Contains(out, "WireGuard") || !strings.Contains(out, "shw") {
		t.Errorf("trace names no WireGuard device: %s", out)
	}
	mtu := s.ok("node1", "shoal exec c1 cat /sys/class/net/eth0/mtu")
	s.ok("node1", "shoal exec c1 sh -c 'ping -c 1 -W 20 -M do -s $((%s - 28)) %s'", mtu, far)
	if out := s.ok("node1", "nstat -as IpFragOKs Ip6FragOKs"); strings.Contains(out, "FragOKs") {
		t.Errorf("the node splits packets of the network's MTU %s: %s", mtu, out)
	}
	line := s.line("c1", far, 9000)
	line.say("before")
	s.ok("node1", "shoal net rotate-keys --timeout %s", slow(time.Minute))
	line.say("after")
	ask("after the rotation", 2)
	var info struct{ Encryption string }
	if err := json.Unmarshal([]byte(s.ok("node1", "shoal info -o json")), &info); err != nil || !strings.Contains(info.Encryption, "generation 2") {
		t.Errorf("info: %v %+v", err, info)
	}
	if err := s.KillAgent("node2"); err != nil {
		t.Fatal(err)
	}
	if err := s.Start(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	line.say("after the agent's death")
	line.close()
	if err := s.Kill(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	s.eventually(slow(time.Minute), func() error {
		if l := s.inTask("c1", "-n 10 -timeout %s http://web/", slow(2*time.Second)); l.Failed > 0 {
			return fmt.Errorf("%+v", l)
		}
		return nil
	})
	quiet("after a node's death")
	if err := s.Start(t.Context(), "node2"); err != nil {
		t.Fatal(err)
	}
	awaitNode2()
	s.ok("node1", "shoal svc update --force web") // returns when all nodes have the replicas
	ask("after the node is back", 2)
	quiet("in the end")
}

// TestRotationWaitsForItsPort: new keys have the other of two ports. While a firewall blocks that, the old ones stay.
func TestRotationWaitsForItsPort(t *testing.T) {
	long(t)
	t.Parallel()
	s := own(t, "rot", lab.Options{Nodes: 2, Managers: 1})
	s.whoami("web", 1, "--constraint node.hostname==node2")
	s.ok("node1", "shoal run -d --name c1 --node node1 --network default -- sleep 1d")
	mend := s.dropInput("node2", "udp dport 7947")
	s.fails("node1", "no answer by WireGuard from node2: open both UDP ports 7947 and 7948", "shoal net rotate-keys --timeout 12s")
	s.fair("with the old keys", s.inTask("c1", "-n 10 -timeout %s http://web/", slow(2*time.Second)), 1)
	s.doctorNames("node1", "the new keys can't be used")
	mend()
	s.eventually(slow(40*time.Second), func() error { return contains(s.ok("node1", "shoal info"), "generation 2") })
	s.fair("with the new keys", s.inTask("c1", "-n 10 -timeout %s http://web/", slow(2*time.Second)), 1)
}
