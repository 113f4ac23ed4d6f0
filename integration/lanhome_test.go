package integration

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/base/sleep"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/lab"
	"github.com/shoalnet/shoal/internal/testkit/mcast"
)

// TestLANAtHome has what programs for homes need of a LAN beside their overlay.
func TestLANAtHome(t *testing.T) {
	long(t)
	s := office{own(t, "lanhome", lab.Options{Nodes: 2, Managers: 1, IP: lab.Dual})}
	s.ok("node1", "shoal net create --driver macvlan --ipv6 --subnet 172.30.0.0/24 --gateway 172.30.0.254 --ip-range 172.30.0.0/29 lan")
	s.ok("node1", "shoal net create --opt multicast --ipv6 app")
	s.part("UDP", office.publishedUDP)
	s.part("groups", office.groups)
	s.part("the router's IPv6", office.routersIPv6)
	s.part("a backend on a node", office.backendOnNode)
}

func (s office) publishedUDP() {
	s.whoami("game", 1, "--network app -p 8073:9000/udp --hostname {{.Task.ID}}")
	defer s.ok("node1", "shoal svc rm game")
	s.ok("node1", "shoal svc update --network-add lan game")
	t := s.only("game")
	if own := t.Attachments[1].Addrs[0]; own == s.addrOf("node1") || own == s.addrOf("node2") {
		s.Errorf("the task has the address %s", own)
	}
	for _, to := range []string{"172.30.0.1:8073", "172.30.0.2:8073", t.Attachments[1].Addrs[0] + ":9000", "[fd00:172:30::1]:8073"} {
		s.eventually(slow(5*time.Second), func() error { return s.askByUDP(s.outsideNetns(), netip.MustParseAddrPort(to), slow(time.Second)) })
	}
	s.askBoth("172.30.0.1:8073", t.Attachments[1].Addrs[0]+":9000")
	s.matches("node1", "reaches game.1", "shoal trace 172.30.0.254 172.30.0.1:8073/udp")
	s.awaitHealthy()
}

// askBoth has one socket ask at several addresses in turn. Each answer must come from where it has asked.
func (s office) askBoth(addrs ...string) {
	s.Helper()
	var c *net.UDPConn
	s.must(nl.Do(s.outsideNetns(), func() (err error) { c, err = net.ListenUDP("udp4", nil); return err }))
	defer c.Close()
	for _, text := range slices.Repeat(addrs, 2) {
		to := netip.MustParseAddrPort(text)
		_, err := c.WriteToUDPAddrPort([]byte("hello\n"), to)
		s.must(errors.Join(err, c.SetReadDeadline(time.Now().Add(slow(2*time.Second)))))
		if _, from, err := c.ReadFromUDPAddrPort(make([]byte, 2000)); from != to {
			s.Errorf("%s answers from %s: %v", to, from, err)
		}
	}
}

func (s office) groups() {
	s.ok("node1", "shoal run -d --name hub --network lan --network app -- sleep 1d")
	defer s.ok("node1", "shoal rm -f hub")
	s.ip(s.outsideNetns(), "route add 255.255.255.255 dev br0")
	for _, to := range []string{"239.255.255.250:1900", "255.255.255.255:1901"} {
		lan, err := mcast.Open(s.outsideNetns(), "br0", netip.MustParseAddrPort(to), true)
		s.must(err)
		defer lan.Close()
		task := casting(s).open("hub", "", to, true)
		s.must(errors.Join(task.Carries(lan, "out", slow(5*time.Second)), lan.Carries(task, "in", slow(5*time.Second))))
	}
}

// advertise has the outside announce a prefix, and a route as a border router of Thread does, until the test ends.
func (s office) advertise(prefix, route netip.Prefix) {
	ra := slices.Concat([]byte{134, 0, 0, 0, 64, 0, 0, 60, 0, 0, 0, 0, 0, 0, 0, 0}, // RFC 4861, section 4.2
		[]byte{3, 4, 64, 0xc0, 0, 0, 1, 0, 0, 0, 1, 0, 0, 0, 0, 0}, prefix.Addr().AsSlice(),
		[]byte{24, 3, 64, 0, 0, 0, 1, 0}, route.Addr().AsSlice()) // RFC 4191, section 2.3
	var fd int
	var br *net.Interface
	s.must(nl.Do(s.outsideNetns(), func() (err error) {
		if br, err = net.InterfaceByName("br0"); err == nil {
			fd, err = unix.Socket(unix.AF_INET6, unix.SOCK_RAW|unix.SOCK_CLOEXEC, unix.IPPROTO_ICMPV6)
		}
		return errors.Join(err, unix.SetsockoptInt(fd, unix.IPPROTO_IPV6, unix.IPV6_MULTICAST_HOPS, 255))
	}))
	var wg sync.WaitGroup
	s.Cleanup(func() { wg.Wait(); _ = unix.Close(fd) })
	wg.Go(func() {
		for sleep.For(s.Context(), 200*time.Millisecond) {
			_ = unix.Sendto(fd, ra, 0, &unix.SockaddrInet6{Addr: netip.IPv6LinkLocalAllNodes().As16(), ZoneId: uint32(br.Index)})
		}
	})
}

func (s office) routersIPv6() {
	s.ip(s.outsideNetns(), "addr add 2001:db8:5::1/64 dev br0 nodad")
	s.advertise(netip.MustParsePrefix("2001:db8:5::/64"), netip.MustParsePrefix("fd11:22::/64"))
	s.whoami("matter", 1, "--network lan --network app --mac-address 02:00:00:00:AB:01 --hostname {{.Task.ID}}")
	defer s.ok("node1", "shoal svc rm matter")
	for _, last := range []string{"1", "2"} {
		s.ok("node1", "shoal svc update --mac-address lan=02:00:00:00:ab:0%s matter", last)
		t := s.only("matter")
		s.answers(t, s.outsideNetns(), 10*time.Second, "2001:db8:5::ff:fe00:ab0"+last, t.Attachments[0].Addrs[0])
		netns := casting(s).netns(t.Name)
		s.must(contains(s.ip(netns, "-6 route get fd11:22::1"), "dev eth0"))
		s.must(s.KillAgent(t.NodeName))
		s.startAgent(t.NodeName)
		s.awaitHealthy()
		s.must(contains(s.ip(netns, "-6 addr show dev eth0"), "2001:db8:5::ff:fe00:ab0"+last))
		if n := s.logged("other addresses"); n > 0 {
			s.Errorf("the agents have taken the router's address away %d times", n)
		}
	}
}

func (s office) backendOnNode() {
	s.serveWhoami(s.node("node2"), "-http", ":5432", "-udp", ":5432", "-tcp", "")
	s.ok("node1", "shoal svc create --name db --network app --backend 172.30.0.2:5432 --backend [fd00:172:30::2]:5432 -p 8068:5432")
	for _, n := range s.Nodes() {
		s.ok("node1", "shoal run -d --name at-%s --node %[1]s --network app -- sleep 1d", n.Name)
		task := casting(s).netns("at-" + n.Name)
		for _, vip := range strings.Fields(s.ok("node1", "shoal exec at-%s dig +short db A db AAAA", n.Name)) {
			at, own := netip.AddrPortFrom(netip.MustParseAddr(vip), 5432), n.Addr.String()
			if at.Addr().Is6() {
				own = fmt.Sprint("[fd00:172:30::", n.Addr.As4()[3])
			}
			s.sees(task, at.String(), own)
			s.must(s.askByUDP(task, at, slow(2*time.Second)))
		}
		s.sees(s.outsideNetns(), n.Addr.String()+":8068", n.Addr.String())
	}
	s.matches("node1", "reaches backend", "shoal trace at-node2 db:5432")
}
