package announce

import (
	"bytes"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

var (
	addr4 = netip.MustParseAddr("192.0.2.100")
	addr6 = netip.MustParseAddr("2001:db8::100")
)

func device(name string, up bool, prefixes ...string) Device {
	d := Device{Name: name, Up: up, MAC: net.HardwareAddr{2, 0, 0, 0, 0, 1}}
	for _, p := range prefixes {
		d.Addrs = append(d.Addrs, netip.MustParsePrefix(p))
	}
	return d
}

func TestFind(t *testing.T) {
	s := State{Devices: []Device{
		{Name: "tun0", Up: true, Addrs: []netip.Prefix{netip.MustParsePrefix("192.0.2.99/26")}},
		device("down", false, "192.0.2.98/25"),
		device("wide", true, "192.0.0.1/16", "2001:db8::1/64"),
		device("narrow", true, "192.0.2.1/24"),
	}}
	for _, c := range []struct {
		name  string
		addrs []netip.Addr
		want  string
	}{
		{"", []netip.Addr{addr4}, "narrow"},
		{"", []netip.Addr{addr4, addr6}, "wide"},
		{"", []netip.Addr{netip.MustParseAddr("203.0.113.1")}, ""},
		{"down", []netip.Addr{addr6}, "down"},
		{"none", []netip.Addr{addr4}, ""},
	} {
		if d, err := s.Find(c.name, c.addrs); d.Name != c.want || (err == nil) != (c.want != "") {
			t.Errorf("Find(%q, %v) = %q, %v; want %q", c.name, c.addrs, d.Name, err, c.want)
		}
	}
}

func TestDiff(t *testing.T) {
	const lease = 15 * time.Second
	type placed = map[Placement]time.Duration
	onLink, routed := Placement{addr4, "eth0"}, Placement{addr4, reserved.DevRouted}
	for _, c := range []struct {
		want []Placement
		have State
		ops  string
	}{
		{[]Placement{onLink}, State{Placed: placed{onLink: lease}}, "[]"},
		{[]Placement{onLink}, State{Placed: placed{onLink: lease / 2}}, "[add 192.0.2.100 to eth0]"},
		{[]Placement{onLink}, State{Placed: placed{onLink: time.Hour}}, "[add 192.0.2.100 to eth0]"},
		{[]Placement{routed}, State{Placed: placed{onLink: lease}},
			"[create device shroute add 192.0.2.100 to shroute remove 192.0.2.100 from eth0]"},
		{nil, State{Placed: placed{routed: lease}, Devices: []Device{device(reserved.DevRouted, true, "fe80::1/64")}},
			"[remove 192.0.2.100 from shroute remove device shroute]"},
		{nil, State{Devices: []Device{device(reserved.DevRouted, true, "192.0.2.7/32")}}, "[]"},
	} {
		if got := fmt.Sprint(Diff(c.want, c.have, lease)); got != c.ops {
			t.Errorf("Diff(%v, %v) = %s, want %s", c.want, c.have, got, c.ops)
		}
	}
}

func TestOnlyAnnouncementsClaim(t *testing.T) {
	d := device("eth0", true)
	for _, a := range []netip.Addr{addr4, addr6} {
		for _, f := range d.Announce(a) {
			f.Peer = d.MAC
			if c, ok := Parse(f); !ok || c.Addr != a || !c.Announces || !bytes.Equal(c.MAC, d.MAC) {
				t.Errorf("the announcement of %s is read as %+v", a, c)
			}
		}
		if c, ok := Parse(d.Probe(a)); ok {
			t.Errorf("the probe for %s claims %+v", a, c)
		}
	}
}

func FuzzParse(f *testing.F) {
	d := device("eth0", true)
	for _, frame := range append(d.Announce(addr4), d.Announce(addr6)...) {
		for n := range len(frame.Payload) + 1 {
			f.Add(frame.Type, frame.Payload[:n])
		}
	}
	f.Fuzz(func(t *testing.T, kind uint16, payload []byte) {
		if c, ok := Parse(Frame{Type: kind, Peer: d.MAC, Payload: payload}); ok && (!c.Addr.IsValid() || len(c.MAC) != 6) {
			t.Errorf("an invalid claim: %+v", c)
		}
	})
}
