package lab

import (
	"context"
	"math"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/delayline"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// siteLab starts a lab with fake agents, and checks at the end that Down leaves nothing.
func siteLab(t *testing.T, nodes int, sites ...Site) *Lab {
	needRoot(t)
	l, err := Up(t.Context(), Options{Name: "sites" + strconv.Itoa(os.Getpid()), Nodes: nodes, NoInit: true, Sites: sites, AgentEnv: []string{"LAB_TEST_AGENT=1"}})
	must(t, err)
	t.Cleanup(func() {
		reopened, err := Open(l.Name) // as after a crash
		must(t, err)
		must(t, reopened.Down(context.Background()))
		if left, _ := nl.List(l.prefix() + "-"); len(left) > 0 {
			t.Errorf("left behind: %v", left)
		}
	})
	return l
}

// socket is a node's UDP socket.
type socket struct {
	*net.UDPConn
	addr netip.AddrPort
}

func listen(t *testing.T, l *Lab, node int, port uint16) socket {
	n := l.NodeList[node-1]
	s := socket{addr: netip.AddrPortFrom(n.Addr, port)}
	must(t, nl.Do(n.Netns, func() (err error) {
		s.UDPConn, err = net.ListenUDP("udp4", &net.UDPAddr{Port: int(port)})
		return err
	}))
	t.Cleanup(func() { s.Close() })
	return s
}

// send returns the source with which a datagram arrives at the socket, if it does within the limit.
func (s socket) send(to netip.AddrPort, at socket, size int, limit time.Duration) netip.AddrPort {
	_, _ = s.WriteToUDPAddrPort(make([]byte, size), to)
	_ = at.SetReadDeadline(time.Now().Add(limit))
	_, from, _ := at.ReadFromUDPAddrPort(make([]byte, 4096))
	return from
}

func (s socket) reaches(t *testing.T, to netip.AddrPort, at socket) netip.AddrPort {
	t.Helper()
	for range 10 {
		if from := s.send(to, at, 1, time.Second); from.IsValid() {
			return from
		}
	}
	t.Fatalf("nothing from %s arrives at %s", s.addr, to)
	return netip.AddrPort{}
}

func (s socket) misses(t *testing.T, to netip.AddrPort, at socket, why string) {
	t.Helper()
	if from := s.send(to, at, 1, 100*time.Millisecond); from.IsValid() {
		t.Errorf("a datagram from %s arrived at %s %s", from, to, why)
	}
}

func TestNATs(t *testing.T) {
	l := siteLab(t, 6, Site{Name: "home", Nodes: []string{"node2", "node3"}}, Site{Name: "office", Nodes: []string{"node4"}},
		Site{Name: "mobile", Nodes: []string{"node5"}, NAT: NATRandom}, Site{Name: "cloud", Nodes: []string{"node6"}, NAT: NATOpen})
	server, home, beside, office := listen(t, l, 1, 7000), listen(t, l, 2, 7000), listen(t, l, 3, 7001), listen(t, l, 4, 7000)
	mobile, cloud, second := listen(t, l, 5, 7000), listen(t, l, 6, 7000), listen(t, l, 1, 7001)
	if home.addr != office.addr || home.addr.String() != "192.168.1.2:7000" {
		t.Errorf("the first nodes of two sites are %s and %s", home.addr, office.addr)
	}
	public := func(site int, port uint16) netip.AddrPort { return netip.AddrPortFrom(l.Sites[site].Public, port) }

	server.misses(t, public(0, 7000), home, "unasked")
	if from := home.reaches(t, server.addr, server); from != public(0, 7000) {
		t.Errorf("the NAT that keeps ports made %s", from)
	}
	server.reaches(t, public(0, 7000), home)
	second.misses(t, public(0, 7000), home, "from another port")
	if a, b, c := mobile.reaches(t, server.addr, server), mobile.reaches(t, second.addr, second), mobile.reaches(t, cloud.addr, cloud); a == b && b == c || a.Addr() != l.Sites[2].Public {
		t.Errorf("the random NAT made %s, %s and %s", a, b, c)
	}
	if from := cloud.reaches(t, server.addr, server); from != cloud.addr {
		t.Errorf("the open site made %s", from)
	}
	home.misses(t, public(0, 7001), beside, "by hairpin")
	beside.misses(t, public(0, 7000), home, "by hairpin")
	home.reaches(t, beside.addr, beside)

	// Both sides open their NATs for each other.
	home.misses(t, public(1, 7000), office, "unasked")
	beside.misses(t, public(1, 7000), office, "unasked")
	office.reaches(t, public(0, 7000), home)

	must(t, l.Partition([]string{"node2"}, []string{"node1", "node3", "node4", "node6"}))
	for _, other := range []socket{server, beside, cloud} {
		home.misses(t, other.addr, other, "across a partition")
	}
	home.misses(t, public(1, 7000), office, "across a partition")
	for _, other := range []socket{server, office, cloud} {
		other.misses(t, public(0, 7000), home, "across a partition")
	}
	office.reaches(t, public(0, 7001), beside)
	beside.reaches(t, public(1, 7000), office)
	must(t, l.Heal())
	home.reaches(t, public(1, 7000), office)

	must(t, l.Kill(t.Context(), "node2"))
	server.misses(t, public(0, 7000), home, "at a dead node")
	must(t, l.Start(t.Context(), "node2"))
	home.reaches(t, server.addr, server)

	old := public(0, 7000)
	to, err := l.ReaddressSite(t.Context(), "home")
	must(t, err)
	server.misses(t, old, home, "at the old address")
	server.misses(t, public(0, 7000), home, "through a NAT that was reset")
	if from := home.reaches(t, server.addr, server); from.Addr() != to || from == old {
		t.Errorf("%s after a change from %s to %s", from, old, to)
	}

	must(t, l.ChangeSite(t.Context(), "home", func(s *Site) { s.NoUDP = true }))
	home.misses(t, server.addr, server, "with UDP blocked")
	server.misses(t, public(0, 7000), home, "with UDP blocked")
	var tcp net.Listener
	must(t, nl.Do(l.NodeList[0].Netns, func() (err error) { tcp, err = net.Listen("tcp4", server.addr.String()); return err }))
	defer tcp.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
	defer cancel()
	c, err := nl.Dial(ctx, l.NodeList[1].Netns, "tcp", server.addr)
	must(t, err)
	c.Close()
	must(t, l.ChangeSite(t.Context(), "home", func(s *Site) { s.NoUDP = false }))
	server.reaches(t, public(0, 7000), home)
}

func TestUplinkMTU(t *testing.T) {
	l := siteLab(t, 2, Site{Name: "dsl", Nodes: []string{"node2"}, MTU: 1492, NoICMP: true})
	server, home := listen(t, l, 1, 7000), listen(t, l, 2, 7000)
	public := home.reaches(t, server.addr, server)
	check := func(size, discover int, want bool) {
		t.Helper()
		for _, x := range []struct {
			from, at socket
			to       netip.AddrPort
		}{{home, server, server.addr}, {server, home, public}} {
			raw, err := x.from.SyscallConn()
			must(t, err)
			must(t, raw.Control(func(fd uintptr) {
				must(t, unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_MTU_DISCOVER, discover))
			}))
			got := false
			for i := 0; !got && (i < 2 || want && i < 50); i++ {
				got = x.from.send(x.to, x.at, size-28, 100*time.Millisecond).IsValid()
			}
			if got != want {
				t.Errorf("%d bytes to %s, discovery %d: arrived %v", size, x.to, discover, got)
			}
		}
	}
	check(1492, unix.IP_PMTUDISC_DO, true)
	check(1493, unix.IP_PMTUDISC_WANT, false)
	check(1493, unix.IP_PMTUDISC_DONT, false)
	must(t, l.ChangeSite(t.Context(), "dsl", func(s *Site) { s.NoICMP = false }))
	check(1493, unix.IP_PMTUDISC_WANT, true) // the sender learns the MTU, and fragments
}

func TestUplinkDelayAndLoss(t *testing.T) {
	var socket string
	t.Cleanup(func() {
		if delayline.Set(socket, delayline.Setting{}) == nil {
			t.Error("the delay line still runs")
		}
	})
	l := siteLab(t, 2, Site{Name: "far", Nodes: []string{"node2"}, Delay: 30 * time.Millisecond, Jitter: 10 * time.Millisecond})
	socket = l.siteDir(&l.Sites[0]) + "/line.sock"
	server, far := listen(t, l, 1, 7000), listen(t, l, 2, 7000)
	check := func(least, below time.Duration) {
		t.Helper()
		var trips []time.Duration
		for range 10 {
			start := time.Now()
			server.reaches(t, far.reaches(t, server.addr, server), far)
			trips = append(trips, time.Since(start))
		}
		if best := slices.Min(trips); best < least || best >= below {
			t.Errorf("round trips %v, want the best from %s to %s", trips, least, below)
		}
	}
	check(40*time.Millisecond, 80*time.Millisecond)
	must(t, l.ChangeSite(t.Context(), "far", func(s *Site) { s.Delay, s.Jitter = 50*time.Millisecond, 0 }))
	check(100*time.Millisecond, 150*time.Millisecond)
	must(t, l.ChangeSite(t.Context(), "far", func(s *Site) { s.Delay = 0 }))
	check(0, 40*time.Millisecond)

	must(t, l.ChangeSite(t.Context(), "far", func(s *Site) { s.Loss = 30 }))
	arrived := 0
	for range 200 {
		_, _ = far.WriteToUDPAddrPort([]byte{0}, server.addr)
	}
	for ; server.SetReadDeadline(time.Now().Add(300*time.Millisecond)) == nil; arrived++ {
		if _, err := server.Read(make([]byte, 1)); err != nil {
			break
		}
	}
	if arrived < 100 || arrived > 180 { // six standard deviations
		t.Errorf("%d of 200 datagrams arrived with 30 %% loss", arrived)
	}
	must(t, l.ChangeSite(t.Context(), "far", func(s *Site) { s.Loss = 100 }))
	far.misses(t, server.addr, server, "with 100 % loss")
	if err := l.ChangeSite(t.Context(), "far", func(s *Site) { s.NAT = NATOpen }); err == nil {
		t.Error("the NAT of a running site changed")
	}
}

func TestSiteRefusals(t *testing.T) {
	two, three := []string{"node2"}, []string{"node3"}
	for want, sites := range map[string][]Site{
		`site name "A"`:        {{Name: "A", Nodes: two}},
		`NAT "cone"`:           {{Name: "a", Nodes: two, NAT: "cone"}},
		"has 0 nodes":          {{Name: "a"}},
		"no such node: node9":  {{Name: "a", Nodes: []string{"node9"}}},
		"node1 begins":         {{Name: "a", Nodes: []string{"node1"}}},
		"already in site a":    {{Name: "a", Nodes: two}, {Name: "b", Nodes: two}},
		"two sites are named":  {{Name: "a", Nodes: two}, {Name: "a", Nodes: three}},
		"overlapping ranges":   {{Name: "a", Nodes: two}, {Name: "b", Nodes: three, NAT: NATOpen, Range: netip.MustParsePrefix("192.168.0.0/16")}},
		"use an IPv4 range":    {{Name: "a", Nodes: two, Range: Underlay}},
		"too small":            {{Name: "a", Nodes: two, Range: netip.MustParsePrefix("10.0.0.0/31")}},
		"MTU 1501":             {{Name: "a", Nodes: two, MTU: 1501}},
		"delay -1s":            {{Name: "a", Nodes: two, Delay: -time.Second}},
		"jitter 1s":            {{Name: "a", Nodes: two, Jitter: time.Second}},
		"loss NaN is out of r": {{Name: "a", Nodes: two, Loss: math.NaN()}},
	} {
		l := testLab(3)
		l.IP, l.MTU = IPv4, 1500
		if err := l.planSites(Options{Sites: sites, Mesh: true}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
