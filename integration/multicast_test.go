package integration

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/mcast"
)

// casting is a lab with the network app, which carries multicast. In a guest it is encrypted.
type casting struct{ site }

func (s casting) netns(task string) string {
	s.Helper()
	all, err := nl.List("shoal-" + s.Name + "-")
	i := slices.IndexFunc(all, func(ns string) bool { return strings.Contains(ns, "-task-"+task) })
	if err != nil || i < 0 {
		s.Fatalf("no namespace of %s: %v, %v", task, all, err)
	}
	return all[i]
}

func (s casting) open(task, device, to string, listens bool) *mcast.Socket {
	s.Helper()
	c, err := mcast.Open(s.netns(task), device, netip.MustParseAddrPort(to), listens)
	s.must(err)
	s.Cleanup(func() { c.Close() })
	return c
}

// delivers waits until a sender reaches some members with datagrams of all sizes. Each must then get a text once.
// It returns these copies.
func (s casting) delivers(from *mcast.Socket, text string, members ...*mcast.Socket) (copies []mcast.Datagram) {
	s.Helper()
	for _, m := range members {
		s.must(from.Carries(m, "hello", slow(10*time.Second)))
	}
	s.must(from.Send(text))
	for i, m := range members {
		got, _, err := m.Until(text, slow(5*time.Second))
		s.must(err)
		rest, _, err := m.Until("never", 50*time.Millisecond)
		s.must(err)
		got = slices.DeleteFunc(append(got, rest...), func(d mcast.Datagram) bool { return d.Text != text })
		if len(got) != 1 {
			s.Fatalf("member %d got %.20q %d times, want once", i, text, len(got))
		}
		copies = append(copies, got[0])
	}
	return copies
}

// misses checks that a socket hasn't got a text, which others have.
func (s casting) misses(who string, c *mcast.Socket, text string) {
	s.Helper()
	if _, found, err := c.Until(text, 100*time.Millisecond); found || err != nil {
		s.Errorf("%s got %.20q: %v", who, text, err)
	}
}

// capture returns a function that counts the frames with a text which a node has received since its last call.
func (s casting) capture(node string) func(text string) int {
	s.Helper()
	fd, eth0 := -1, 0
	s.must(nl.Do("shoal-"+s.Name+"-"+node, func() (err error) {
		all := int(binary.NativeEndian.Uint16([]byte{0, unix.ETH_P_ALL}))
		if fd, err = unix.Socket(unix.AF_PACKET, unix.SOCK_RAW|unix.SOCK_CLOEXEC|unix.SOCK_NONBLOCK, all); err != nil {
			return err
		}
		req, _ := unix.NewIfreq("eth0")
		err = unix.IoctlIfreq(fd, unix.SIOCGIFINDEX, req)
		eth0 = int(req.Uint32())
		return err
	}))
	s.Cleanup(func() { unix.Close(fd) })
	s.must(unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_RCVBUFFORCE, 32<<20))
	return func(text string) (count int) {
		for buf := make([]byte, 1<<16); ; {
			n, from, err := unix.Recvfrom(fd, buf, 0)
			if err != nil {
				return count
			}
			if l, ok := from.(*unix.SockaddrLinklayer); ok && l.Ifindex == eth0 && l.Pkttype == unix.PACKET_HOST &&
				bytes.Contains(buf[:n], []byte(text)) {
				count++
			}
		}
	}
}

func (s casting) says(want, line string) {
	s.Helper()
	s.eventually(slow(10*time.Second), func() error {
		if r := s.on("node1", words(line)...); !strings.Contains(r.out, want) {
			return fmt.Errorf("%s: want %q:\n%s%s", line, want, r.out, r.err)
		}
		return nil
	})
}

func TestMulticast(t *testing.T) {
	t.Parallel()
	s := casting{own(t, "mcast", lab.Options{Unencrypted: true, Nodes: 3, Managers: 1})}
	s.ok("node1", "shoal net create --opt multicast --opt multicast-rate=500 --opt encrypted=%t "+
		"--subnet 10.9.0.0/24 --subnet fd00:9::/64 app", inVM)
	s.ok("node1", "shoal net create --opt multicast --subnet 10.8.0.0/24 --subnet fd00:8::/64 other")
	// The sender's default route leads to another network.
	s.ok("node1", "shoal run -d --name sender --node node1 --network default --network name=app,ip=10.9.0.50 -- sleep 1d")
	for _, task := range []string{"near node1 app", "deaf node3 app", "stranger node2 other"} {
		f := strings.Fields(task)
		s.ok("node1", "shoal run -d --name %s --node %s --network %s -- sleep 1d", f[0], f[1], f[2])
	}
	s.ok("node1", "shoal svc create -q --name far --replicas 2 --network app --constraint node.hostname==node2 -- sleep 1d")
	run := func(name string, part func(casting)) {
		t.Run(name, func(t *testing.T) { part(casting{site{t, s.Lab}}) })
	}
	run("groups", casting.groups)
	run("encrypted", casting.encrypted)
	run("broadcast", casting.broadcast)
	run("repairs", casting.repairs)
	run("rules", casting.rules)
	run("guards", casting.guards)
}

func (s casting) groups() {
	for to, device := range map[string]string{"239.1.1.1:5000": "", "224.0.0.251:5353": "", "[ff02::fb]:5353": "eth1"} {
		sender := s.open("sender", device, to, false)
		members := []*mcast.Socket{s.open("near", "eth0", to, true), s.open("far.1", "eth0", to, true), s.open("far.2", "eth0", to, true)}
		node2, node3 := s.capture("node2"), s.capture("node3")
		text := "a datagram for " + to
		copies := s.delivers(sender, text, members...)
		one, flooded := 1, 0
		if inVM { // the guest's network is encrypted
			one = 0
		}
		if strings.HasSuffix(to, ":5353") { // every node gets mDNS
			flooded = one
		}
		if two, three := node2(text), node3(text); three != flooded || two != one {
			s.Errorf("%s: the node with two members got %d readable packets, and the one without %d", to, two, three)
		}
		for _, d := range copies {
			if d.TTL != 1 {
				s.Errorf("%s: the TTL is %d, want 1", to, d.TTL)
			}
		}
		_, err := members[1].WriteToUDPAddrPort([]byte("answer"), copies[1].From)
		s.must(err)
		if _, found, err := sender.Until("answer", slow(5*time.Second)); !found {
			s.Errorf("%s: no answer to %s arrives: %v", to, copies[1].From, err)
		}
		s.delivers(sender, strings.Repeat("fragments ", 1000), members...)
	}
	const to = "239.1.1.2:5001"
	stranger, member := s.open("stranger", "", to, true), s.open("deaf", "", to, true)
	sender := s.open("sender", "", to, false)
	s.delivers(sender, "private", member)
	s.misses("a task on another network", stranger, "private")
	s.says("reaches deaf at node3", "shoal trace sender "+to)

	member.Close()
	s.says("no other task has joined", "shoal trace sender "+to)
	node3 := s.capture("node3")
	toAll, atNode3 := s.open("sender", "", "10.9.0.255:5009", false), s.open("deaf", "", "10.9.0.255:5009", true)
	s.eventually(slow(10*time.Second), func() error {
		s.must(sender.Send("after leaving"))
		s.delivers(toAll, "a later packet", atNode3)
		if n := node3("after leaving"); n > 0 {
			return fmt.Errorf("%d packets for a group that was left", n)
		}
		return nil
	})
}

// encrypted turns encryption on for a network that carries multicast. In a guest, that is the kernel's WireGuard.
func (s casting) encrypted() {
	s.ok("node1", "shoal run -d --name speaker --node node1 --network other -- sleep 1d")
	s.ok("node1", "shoal net update --opt encrypted --timeout %s other", slow(time.Minute))
	for _, to := range []string{"239.1.1.7:5005", "[ff05::7]:5005", "255.255.255.255:5006"} {
		s.delivers(s.open("speaker", "eth0", to, false), "in private", s.open("stranger", "eth0", to, true))
	}
}

func (s casting) broadcast() {
	for _, to := range []string{"10.9.0.255:6000", "255.255.255.255:6001"} {
		stranger := s.open("stranger", "", to, true)
		s.delivers(s.open("sender", "", to, false), "to all", s.open("near", "", to, true), s.open("deaf", "", to, true))
		s.misses("a task on another network", stranger, "to all")
	}
	s.says("brd 10.9.0.255", "shoal exec near ip addr show eth0")
	s.says("reaches all 4 members", "shoal trace sender 10.9.0.255:6000")
	s.says("reaches near", "shoal trace sender near/icmp")
}

// repairs removes the table, and replaces an agent.
func (s casting) repairs() {
	const to = "239.1.1.3:5002"
	sender, member := s.open("sender", "", to, false), s.open("deaf", "", to, true)
	s.delivers(sender, "before", member)
	namespaces, err := nl.List("shoal-" + s.Name + "-node3-net-app")
	s.must(err)
	for _, damage := range []string{"flush map netdev shoal-multicast take", "flush chain netdev shoal-multicast from-vx",
		"delete table netdev shoal-multicast"} {
		s.ok("node3", "ip netns exec %s nft %s", namespaces[0], damage)
		s.delivers(sender, damage, member)
	}
	s.must(s.KillAgent("node3"))
	s.must(s.Start(s.Context(), "node3"))
	s.delivers(sender, "after", member)
}

func (s casting) rules() {
	s.ok("node1", "shoal svc create -q --name friend --network app --constraint node.hostname==node3 -- sleep 1d")
	s.ok("node1", "shoal svc update -q --allow-from-add friend:7000/udp far")
	long := strings.Repeat("allowed ", 1000)
	for _, group := range []string{"239.1.1.4", "[ff05::4]"} {
		open, closed := s.open("far.1", "eth0", group+":7000", true), s.open("far.1", "eth0", group+":7001", true)
		s.delivers(s.open("friend", "eth0", group+":7000", false), long, open)
		s.delivers(s.open("far.2", "eth0", group+":7001", false), "own service", closed)
		s.delivers(s.open("friend", "eth0", group+":7001", false), "other port", s.open("near", "eth0", group+":7001", true))
		s.misses("a port without a rule", closed, "other port")
		s.delivers(s.open("deaf", "eth0", group+":7000", false), "other task", s.open("near", "eth0", group+":7000", true))
		s.misses("a service without a rule for the sender", open, "other task")
	}
	s.says("service far accepts connections only from", "shoal trace deaf 239.1.1.4:7000")
}

// guards checks the source address and the rate.
func (s casting) guards() {
	const to = "239.1.1.5:5003"
	sender, member := s.open("near", "", to, false), s.open("sender", "", to, true)
	s.delivers(sender, "honest", member)
	s.must(nl.Do(s.netns("near"), func() error {
		fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
		if err != nil {
			return err
		}
		defer unix.Close(fd)
		if err := unix.SetsockoptInt(fd, unix.SOL_IP, unix.IP_TRANSPARENT, 1); err != nil {
			return err
		}
		if err := unix.Bind(fd, &unix.SockaddrInet4{Addr: [4]byte{10, 9, 0, 99}}); err != nil {
			return err
		}
		if err := unix.BindToDevice(fd, "eth0"); err != nil {
			return err
		}
		return unix.Sendto(fd, []byte("forged"), 0, &unix.SockaddrInet4{Addr: [4]byte{239, 1, 1, 5}, Port: 5003})
	}))
	s.misses("a member", member, "forged")
	s.says("spoofed-source", "shoal stats --drops")

	s.must(member.SetReadBuffer(4 << 20))
	began := time.Now()
	for range 3000 {
		s.must(sender.Send("flood"))
	}
	most := 100 + int(500*time.Since(began).Seconds()) + 10
	if got, _, err := member.Until("never", 300*time.Millisecond); err != nil || len(got) > most || len(got) < 50 {
		s.Errorf("%d of 3000 packets arrive, want 50 to %d: %v", len(got), most, err)
	}
	if most < 3000 { // a slow machine doesn't reach the limit
		s.says("multicast-rate", "shoal stats --drops")
	}
	// Other changes leave the task's chain alone, with its counters and its limit.
	s.delivers(s.open("sender", "", "239.1.1.6:5004", false), "new group", s.open("near", "", "239.1.1.6:5004", true))
	s.ok("node1", "shoal rm -f sender")
	s.says("spoofed-source", "shoal stats --drops")
	s.says("multicast     the kernel is up to date", "shoal doctor")
}

// TestAvahi has Debian's avahi find a service on another node, over IPv4 and IPv6.
func TestAvahi(t *testing.T) {
	long(t)
	t.Parallel()
	s := casting{own(t, "avahi", lab.Options{Nodes: 2, Managers: 1})}
	s.ok("node1", "shoal net create --opt multicast --subnet 10.9.0.0/24 --subnet fd00:9::/64 app")
	s.ok("node1", "shoal run -d --name printer --node node1 --network app -- sleep 1d")
	s.ok("node1", "shoal run -d --name laptop --node node2 --network app -- sleep 1d")
	s.avahi("printer", "avahi-publish -s Office _ipp._tcp 631")
	log := s.avahi("laptop", "stdbuf -oL avahi-browse -rp _ipp._tcp")
	s.eventually(slow(time.Minute), func() error {
		out, err := os.ReadFile(log)
		s.must(err)
		for _, want := range []string{"=;eth0;IPv4;Office;", "=;eth0;IPv6;Office;", "printer.local;"} {
			if !bytes.Contains(out, []byte(want)) {
				return fmt.Errorf("the laptop hasn't found %q:\n%s", want, out)
			}
		}
		return nil
	})
}

// avahi runs a command in a task's network namespace, with a bus and a daemon of its own. It returns the file of the
// output.
func (s casting) avahi(task, command string) (log string) {
	s.Helper()
	out, err := os.Create(filepath.Join(s.TempDir(), "log"))
	s.must(err)
	defer out.Close()
	cmd := exec.CommandContext(s.Context(), "ip", "netns", "exec", s.netns(task),
		"unshare", "--mount-proc", "--uts", "--pid", "--kill-child", "sh", "-ec", `hostname `+task+`
		mount -t tmpfs none /run; mkdir /run/dbus
		dbus-daemon --system --nopidfile
		avahi-daemon --no-chroot --no-drop-root --no-rlimits &
		until avahi-browse -at >/dev/null 2>&1; do sleep 0.2; done
		exec `+command)
	cmd.Stdout, cmd.Stderr = out, out
	s.must(cmd.Start())
	s.Cleanup(func() { _ = cmd.Wait() }) // it is killed
	return out.Name()
}
