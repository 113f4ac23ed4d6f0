package lan

import (
	"fmt"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/internal/testkit/bubbletest"
	"github.com/shoalnet/shoal/spec"
)

// machine is a Kernel in memory, on a LAN where one other machine may have an address.
type machine struct {
	host      Host
	links     map[Place]Link
	foreign   netip.Addr
	heard     func(announce.Frame)
	announced int
}

func (m *machine) Host() (Host, error) { return m.host, nil }
func (m *machine) Links([]string) (map[Place]Link, []string, error) {
	out := map[Place]Link{}
	for at, l := range m.links {
		out[at] = l
	}
	return out, nil, nil
}
func (m *machine) Put(at Place, l Link) error         { m.links[at] = l; return nil }
func (m *machine) Delete(at Place) error              { delete(m.links, at); return nil }
func (m *machine) Release(string) error               { return nil }
func (m *machine) Announce(Place, []netip.Addr) error { m.announced++; return nil }
func (m *machine) Close()                             {}
func (m *machine) Listen(dev string, heard func(announce.Frame)) (announce.Device, announce.Link, error) {
	m.heard = heard
	return announce.Device{Name: dev, MAC: net.HardwareAddr{2, 0, 0, 0, 0, 1}}, m, nil
}

func (m *machine) AddNeighs(at Place, neighs map[netip.Addr]string) error {
	maps.Copy(m.links[at].Neighs, neighs)
	return nil
}

func (m *machine) Send(f announce.Frame) error {
	if a, _ := announce.Asked(f); a == m.foreign {
		m.heard(announce.Device{MAC: net.HardwareAddr{2, 0, 0, 0, 0, 2}}.Announce(a)[0])
	}
	return nil
}

type bench struct {
	*testing.T
	*machine
	target *Target
	want   Want
}

var (
	eth0 = Place{"task", "eth0"}
	addr = netip.MustParseAddr("192.0.2.200")
)

func onBench(t *testing.T, parent string, test func(*bench)) {
	t.Helper()
	bubbletest.Run(t, func(t *testing.T) {
		m := &machine{links: map[Place]Link{}, host: Host{Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.7")}, Devices: []HostDevice{
			{Name: "ens18", Index: 2, MTU: 1500, Carrier: true, Addrs: []netip.Prefix{netip.MustParsePrefix("192.0.2.7/24")}},
		}}}
		want := Desired(&spec.View{Self: "n", Instance: "shoal", Complete: true, Peers: []spec.Peer{{}},
			LANs: []spec.Network{{ID: "lan", Name: "lan", Driver: spec.DriverMacvlan, Options: map[string]string{spec.OptParent: parent},
				Subnets: []netip.Prefix{netip.MustParsePrefix("192.0.2.0/24")}, Gateways: []netip.Addr{netip.MustParseAddr("192.0.2.1")}}},
			Sandboxes: []spec.Sandbox{{Task: "t", Netns: eth0.Netns,
				Attachments: []spec.Attachment{{Network: "lan", Iface: eth0.Dev, Addrs: []netip.Addr{addr}}}}},
		})
		test(&bench{t, m, NewTarget(m), want})
	})
}

// run makes the passes of some time, as the loop would.
func (b *bench) run(d time.Duration) {
	b.Helper()
	for end := time.Now().Add(d); time.Now().Before(end); {
		have, err := b.target.Observe(b.Context(), b.want)
		if err != nil {
			b.Fatal(err)
		}
		ops, next := b.target.Diff(b.want, have, time.Now())
		for _, o := range ops {
			if err := b.target.Apply(b.Context(), o); err != nil {
				b.Fatal(err)
			}
		}
		if next.IsZero() {
			next = time.Now().Add(time.Second)
		}
		time.Sleep(min(time.Until(next), time.Until(end)))
	}
}

func (b *bench) is(on bool, wait string) {
	b.Helper()
	text := ""
	for _, w := range b.target.Waits() {
		text += w.Text
	}
	if b.links[eth0].Up != on || !strings.Contains(text, wait) || wait == "" && text != "" {
		b.Fatalf("the device is %+v, and the task waits for %q; want up: %t, %q", b.links[eth0], text, on, wait)
	}
}

// routed reports whether the node sends the address to its own task.
func (b *bench) routed() bool {
	for at, l := range b.links {
		if at.Netns == "" && slices.ContainsFunc(l.Routes, func(r Route) bool { return r.Dst.Addr() == addr }) {
			return true
		}
	}
	return false
}

func TestOwnedTaskMeetsTheMovedNode(t *testing.T) {
	onBench(t, "", func(b *bench) {
		b.want.Ports[0].Owned = true
		b.run(time.Second)
		moved, changed := netip.MustParseAddr("192.0.2.8"), b.links[eth0]
		changed.MTU = 1400
		b.links[eth0], b.host.Addrs = changed, []netip.Addr{moved}
		if b.run(time.Second); b.links[eth0].Neighs[moved] == "" || b.links[eth0].MTU != 1400 {
			b.Errorf("the device is %+v", b.links[eth0])
		}
	})
}

func TestATasksSysctlsHold(t *testing.T) {
	onBench(t, "", func(b *bench) {
		b.want.Ports[0].Sysctls = chosenSysctls(map[string]string{"net.ipv6.conf.all.disable_ipv6": "1", "net.ipv6.conf.eth0.disable_ipv6": "0",
			"net.ipv6.conf.default.autoconf": "1", "net.ipv6.conf.eth1.accept_ra": "0"}, "eth0")
		b.run(time.Second)
		if got := b.links[eth0].Sysctls; !maps.Equal(got, map[string]string{"ipv6/disable_ipv6": "0", "ipv6/autoconf": "1"}) {
			b.Errorf("the device has %v", got)
		}
	})
}

func TestAddressIsUsedAfterSilence(t *testing.T) {
	onBench(t, "", func(b *bench) {
		b.run(250 * time.Millisecond)
		b.is(false, "asking the LAN")
		b.run(100 * time.Millisecond)
		b.is(true, "")
		if b.run(time.Minute); b.announced != 3 || !b.routed() {
			b.Errorf("%d announcements; routed: %t", b.announced, b.routed())
		}
		b.want.Alive++
		if b.run(time.Minute); b.announced != 6 {
			b.Errorf("%d announcements after a node has returned", b.announced)
		}
		b.want.Ports = nil
		if b.run(time.Second); len(b.links) > 0 {
			b.Errorf("left: %v", b.links)
		}
	})
}

func TestTakenAddressIsLeftAlone(t *testing.T) {
	onBench(t, "eth0,ens18", func(b *bench) {
		b.foreign = addr
		b.run(time.Minute)
		if b.is(false, "02:00:00:00:00:02 has the address 192.0.2.200"); b.routed() || b.announced > 0 {
			b.Error("the node claims the address")
		}
		b.foreign = netip.Addr{}
		b.run(1500 * time.Millisecond)
		b.is(true, "")
	})
}

func TestLostLink(t *testing.T) {
	onBench(t, "ens18.20", func(b *bench) {
		b.run(time.Second)
		if got := fmt.Sprint(b.links[Place{Dev: "ens18.20"}].Shape); got != "{vlan ens18 20 shoal}" {
			b.Errorf("the VLAN is %s", got)
		}
		b.host.Devices[0].Carrier = false
		b.run(LinkPatience - time.Millisecond)
		b.is(true, "")
		b.run(time.Second)
		b.is(false, "ens18 has no link")
		b.host.Devices[0].Carrier, b.foreign = true, addr // the task's successor
		b.run(time.Minute)
		if b.is(false, "has the address"); b.routed() {
			b.Error("the node doesn't reach the successor")
		}
	})
}

func TestOnlyOwnersKeepTheirChanges(t *testing.T) {
	for _, owned := range []bool{false, true} {
		onBench(t, "ens18", func(b *bench) {
			b.want.Ports[0].Owned = owned
			b.run(time.Second)
			l := b.links[eth0]
			l.Routes = nil
			b.links[eth0] = l
			if b.run(time.Second); (b.links[eth0].Routes == nil) != owned {
				b.Errorf("owned: %t; routes %v", owned, b.links[eth0].Routes)
			}
		})
	}
}
