package host

import (
	"context"
	"net/netip"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/esp"
	"github.com/shoalnet/shoal/spec"
)

// machine is a network namespace with a Kernel that wants ESP to node 2.
type machine struct {
	*testing.T
	netns  string
	kernel *Kernel
	target *esp.Target
	want   esp.Want
}

func newMachine(t *testing.T, own, other string) *machine {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	m := &machine{T: t, netns: "shoal-test-esp-" + spec.NewID(), kernel: &Kernel{Instance: "test"}}
	here, there := netip.MustParseAddr(own), netip.MustParseAddr(other)
	if err := m.kernel.Probe(here); err != nil {
		t.Skipf("needs a kernel with ESP: %v", err)
	}
	m.must(nl.Create(m.netns))
	t.Cleanup(func() { m.must(nl.Remove(m.netns)) })
	m.target = &esp.Target{Kernel: m.kernel}
	m.want = esp.Want{Self: 1, Device: esp.Device{MTU: 1420, Splits: here.Is6()}, Members: map[int]netip.Addr{1: here, 2: there}}
	m.sh("ip link set lo up; ip link add shw1 type veth; ip link set shw1 up")
	for _, inside := range []netip.Prefix{spec.EncryptedAddr(1, 1), spec.EncryptedAddr6(1, 1)} {
		if inside.Addr().Is4() || here.Is6() {
			m.sh("ip addr add " + inside.String() + " dev shw1 nodad 2>&1")
			m.want.Sources = append(m.want.Sources, inside.Addr())
		}
	}
	var s esp.Session
	for i := range uint32(2) {
		s.In[i] = esp.State{Node: 2, Src: there, Dst: here, SPI: 0xf0000100 + i, Inner6: i == 1}
		s.Out[i] = esp.State{Node: 2, Src: here, Dst: there, SPI: 0x200 + i, Inner6: i == 1}
		m.do(func() error { return m.kernel.Install(s.In[i], esp.Key{1, byte(i)}, false) })
		m.do(func() error { return m.kernel.Install(s.Out[i], esp.Key{2, byte(i)}, true) })
	}
	m.want.Pairs = []esp.Pair{{Session: s, Carries: true}}
	return m
}

func (m *machine) must(err error) {
	m.Helper()
	if err != nil {
		m.Fatal(err)
	}
}

func (m *machine) do(fn func() error) { m.Helper(); m.must(nl.Do(m.netns, fn)) }

func (m *machine) sh(script string) string {
	m.Helper()
	out, err := exec.CommandContext(m.Context(), "ip", "netns", "exec", m.netns, "sh", "-ec", script).CombinedOutput()
	if err != nil {
		m.Fatalf("%s: %v: %s", script, err, out)
	}
	return string(out)
}

// converge fails the test unless a few passes leave nothing to do.
func (m *machine) converge() (h esp.Have) {
	m.Helper()
	for pass := 0; ; pass++ {
		m.do(func() (err error) { h, err = m.target.Observe(context.Background(), m.want); return err })
		ops := esp.Diff(m.want, h, time.Now())
		if len(ops) == 0 {
			return h
		}
		if pass == 3 {
			m.Fatalf("still to do: %v\nthe kernel has %+v", ops, h)
		}
		for _, op := range ops {
			m.do(func() error { return m.target.Apply(context.Background(), op) })
		}
	}
}

// sendsBy checks the device of the routes to node 2.
func (m *machine) sendsBy(dev string) {
	m.Helper()
	for _, own := range m.want.Sources {
		if route := m.sh("ip route get " + own.Next().String()); !strings.Contains(route, "dev "+dev+" ") || !strings.Contains(route, "src "+own.String()) {
			m.Errorf("want a route by %s from %s, got %s", dev, own, route)
		}
	}
}

func bothVersions(t *testing.T, test func(*machine)) {
	t.Run("IPv4", func(t *testing.T) { t.Parallel(); test(newMachine(t, "192.0.2.1", "192.0.2.2")) })
	t.Run("IPv6", func(t *testing.T) { t.Parallel(); test(newMachine(t, "2001:db8::1", "2001:db8::2")) })
}

func TestKernelConverges(t *testing.T) {
	bothVersions(t, func(m *machine) {
		const foreign = "src 198.51.100.1 dst 198.51.100.2"
		m.sh("ip xfrm state add " + foreign + " proto esp spi 7 aead 'rfc4106(gcm(aes))' 0x" + strings.Repeat("ab", 20) + " 128")
		m.sh("ip xfrm policy add " + foreign + " dir out tmpl proto esp")
		before := m.sh("ip xfrm state list " + foreign + "; ip xfrm policy list " + foreign)
		m.converge()
		m.sendsBy("shwx")
		states := m.sh("ip -s xfrm state list reqid 2")
		for text, n := range map[string]int{"flag esn": 4, "replay_window 4096": 4, "hard 67108863(packets)": 2, "hard 7200(sec)": 4} {
			if strings.Count(states, text) != n {
				m.Errorf("want %q %d times in %s", text, n, states)
			}
		}
		for _, damage := range []string{
			"ip link del shwx", "ip link set shwx down", "ip link set shwx mtu 1300", "ip addr flush dev shwx", "ip addr add 10.0.0.1/32 dev shwx",
			"sysctl -q net.ipv6.conf.shwx.disable_ipv6=1", "ip xfrm policy deleteall dir in",
		} {
			m.sh(damage)
			if h := m.converge(); len(h.Addrs) != 1 || !m.want.Ready(m.want.Pairs[0].Session, h) {
				m.Errorf("after %s, the kernel has %+v", damage, h)
			}
			m.sendsBy("shwx")
		}
		m.sh("ethtool -K shwx tx on")
		m.converge()
		if features := m.sh("ethtool -k shwx"); strings.Contains(features, "tx-tcp6-segmentation: on") == m.want.Device.Splits {
			m.Errorf("the device should be %+v, and has %s", m.want.Device, features)
		}
		m.sh("ip xfrm state deleteall spi 0x201")
		m.converge()
		m.sendsBy("shw1")
		m.do(m.kernel.Cleanup)
		if after := m.sh("ip xfrm state list; ip xfrm policy list; ip link show type xfrm"); after != before {
			m.Errorf("the kernel is left with %s, want %s", after, before)
		}
	})
}

func TestRoutesEndWithTheLease(t *testing.T) {
	bothVersions(t, func(m *machine) {
		m.converge()
		time.Sleep(esp.Lease / 2)
		m.converge()
		time.Sleep(esp.Lease * 3 / 4)
		m.sendsBy("shwx")
		time.Sleep(esp.Lease/4 + 2*time.Second)
		m.sendsBy("shw1")
		m.converge()
		m.sendsBy("shwx")
	})
}

func TestKeysEndWithTheirNode(t *testing.T) {
	bothVersions(t, func(m *machine) {
		m.converge()
		m.want.Pairs = nil
		if h := m.converge(); len(h.States) != 4 {
			m.Errorf("the states must linger while their node is a member: %+v", h)
		}
		m.sendsBy("shw1")
		delete(m.want.Members, 2)
		m.converge()
		if left := m.sh("ip xfrm state list; ip xfrm policy list"); left != "" {
			m.Errorf("the kernel is left with %s", left)
		}
	})
}
