package host

import (
	"bytes"
	"fmt"
	"net/netip"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/nl/nltest"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/internal/testkit/needtest"
)

var addrs = []netip.Addr{netip.MustParseAddr("192.0.2.100"), netip.MustParseAddr("2001:db8::100")}

// machine is a namespace on a link.
type machine struct {
	*testing.T
	netns string
	k     Kernel
}

func twoMachines(t *testing.T) (a, b machine) {
	needtest.Root(t)
	prefix := nltest.Prefix(t, "announce")
	a, b = machine{t, prefix + "a", New("shoal")}, machine{t, prefix + "b", New("shoal")}
	nltest.Add(t, a.netns)
	nltest.Add(t, b.netns)
	nltest.Join(t, a.netns, "eth0", b.netns, "eth0")
	for i, m := range []machine{a, b} {
		m.do(func() error { return nl.SetSysctl("net.ipv6.conf.eth0.disable_ipv6", "0") })
		m.ip("link set eth0 up")
		m.ip("addr add 192.0.2.%d/24 dev eth0", i+1)
		m.ip("addr add 2001:db8::%d/64 dev eth0 nodad", i+1)
	}
	return a, b
}

func (m machine) ip(line string, args ...any) string {
	m.Helper()
	out, err := exec.Command("ip", strings.Fields("-n "+m.netns+" "+fmt.Sprintf(line, args...))...).CombinedOutput()
	if err != nil {
		m.Fatalf("ip %s: %v: %s", line, err, out)
	}
	return string(out)
}

func (m machine) do(fn func() error) {
	m.Helper()
	if err := nl.Do(m.netns, fn); err != nil {
		m.Fatal(err)
	}
}

func (m machine) observe() (s announce.State) {
	m.Helper()
	m.do(func() (err error) { s, err = m.k.Observe(); return err })
	return s
}

func (m machine) place(device string, lifetime time.Duration) {
	m.Helper()
	want := []announce.Placement{{Addr: addrs[0], Device: device}, {Addr: addrs[1], Device: device}}
	for _, op := range announce.Diff(want, m.observe(), lifetime) {
		m.do(func() error { return m.k.Apply(op) })
		m.do(func() error { return m.k.Apply(op) })
	}
}

func (m machine) eventually(what string, done func() bool) {
	m.Helper()
	for end := time.Now().Add(time.Minute); !done(); time.Sleep(20 * time.Millisecond) {
		if time.Now().After(end) {
			m.Fatalf("timed out: %s\n%s", what, m.ip("addr"))
		}
	}
}

func TestAddresses(t *testing.T) {
	m, _ := twoMachines(t)
	m.place("eth0", time.Hour)
	m.ip("addr del 192.0.2.1/24 dev eth0") // as a DHCP client may, which makes the floating address the first
	m.ip("addr add 192.0.2.1/24 dev eth0")
	m.ip("route add default via 192.0.2.2")
	for to, from := range map[string]string{"203.0.113.1": "192.0.2.1", "2001:db8::101": "2001:db8::1"} {
		if got := m.ip("route get %s", to); !strings.Contains(got, "src "+from+" ") {
			t.Errorf("want the source %s: %s", from, got)
		}
	}
	s := m.observe()
	if _, owned := s.Owner(addrs); len(s.Placed) != 2 || owned {
		t.Fatalf("the agent doesn't know its addresses: %+v", s)
	}
	m.do(func() error {
		if d, _ := s.Device("eth0"); m.k.Router(d, false).String() != "192.0.2.2" || m.k.Router(d, true).IsValid() {
			t.Errorf("routers %s and %s", m.k.Router(d, false), m.k.Router(d, true))
		}
		return New("other").Cleanup()
	})
	if len(m.observe().Placed) != 2 {
		t.Error("another instance has removed the addresses")
	}

	m.place(reserved.DevRouted, time.Hour)
	if got := m.ip("addr show dev %s", reserved.DevRouted); !strings.Contains(got, "192.0.2.100/32") ||
		!strings.Contains(got, "2001:db8::100/128") || strings.Contains(m.ip("addr show dev eth0"), "192.0.2.100") {
		t.Errorf("the addresses haven't moved:\n%s", m.ip("addr"))
	}
	m.do(m.k.Cleanup)
	if got := m.ip("addr"); strings.Contains(got, reserved.DevRouted) || !strings.Contains(got, "192.0.2.1/24") {
		t.Errorf("after the cleanup:\n%s", got)
	}
	m.place("eth0", 2*time.Second)
	m.eventually("the lease ends", func() bool { return len(m.observe().Placed) == 0 })
}

// TestFrames has Linux answer the probes, and heed the announcements.
func TestFrames(t *testing.T) {
	a, b := twoMachines(t)
	b.place("eth0", time.Hour)
	ours, _ := a.observe().Device("eth0")
	theirs, _ := b.observe().Device("eth0")
	claims := make(chan announce.Claim, 1000)
	var link announce.Link
	a.do(func() (err error) {
		link, err = a.k.Open(ours, func(f announce.Frame) {
			if c, ok := announce.Parse(f); ok && len(claims) < cap(claims) {
				claims <- c
			}
		})
		return err
	})
	defer link.Close()
	a.ip("link set eth0 down") // the sockets must outlast that
	a.ip("link set eth0 up")
	for _, addr := range addrs {
		a.eventually("an answer for "+addr.String(), func() bool {
			_ = link.Send(ours.Probe(addr)) // it fails until the link is up
			for len(claims) > 0 {
				if c := <-claims; c.Addr == addr && !c.Announces && bytes.Equal(c.MAC, theirs.MAC) {
					return true
				}
			}
			return false
		})
	}

	b.do(b.k.Cleanup)
	for _, addr := range addrs {
		for frame := range slices.Values(ours.Announce(addr)) {
			b.ip("neigh replace %s lladdr 02:00:00:00:00:09 dev eth0 nud stale", addr)
			b.eventually("the neighbour entry of "+addr.String(), func() bool {
				return link.Send(frame) == nil && strings.Contains(b.ip("neigh show %s", addr), ours.MAC.String())
			})
		}
	}
}

// An address is announced right after it is put, and the rules of published ports ask whether it is local.
func TestAddressIsLocalAtOnce(t *testing.T) {
	m, _ := twoMachines(t)
	m.do(func() error {
		for a, i := addrs[1], 0; i < 50; a, i = a.Next(), i+1 {
			if err := m.k.Apply(announce.Op{Action: announce.Put, Placement: announce.Placement{Addr: a, Device: "eth0"}, Lifetime: time.Hour}); err != nil {
				return err
			}
			if routes, err := netlink.RouteGet(a.AsSlice()); err != nil || routes[0].Type != unix.RTN_LOCAL {
				t.Errorf("%s has the routes %v (%v)", a, routes, err)
			}
		}
		return nil
	})
}
