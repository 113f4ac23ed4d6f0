package address

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/node/assignment"
	"github.com/shoalnet/shoal/internal/node/identity"
	"github.com/shoalnet/shoal/spec"
)

// homes parses a list like "eth0=192.0.2.1/24 wg0=10.0.0.1/24".
func homes(text, mac string) (out []identity.Home) {
	for word := range strings.FieldsSeq(text) {
		device, prefix, _ := strings.Cut(word, "=")
		out = append(out, identity.Home{Prefix: netip.MustParsePrefix(prefix), Device: device, MAC: mac})
	}
	return out
}

func TestSettle(t *testing.T) {
	floating := &assignment.Assignment{}
	floating.Addresses = []spec.Address{{Addrs: []netip.Addr{netip.MustParseAddr("192.0.2.100")}}}
	for name, c := range map[string]struct {
		has, flag      string
		other, present bool // it is another machine; one responds at the former address
		want           string
	}{
		"unchanged":                {has: "eth0=192.0.2.9/24 eth0=192.0.2.1/24", want: "192.0.2.1"},
		"DHCP":                     {has: "eth0=192.0.2.9/24", present: true, want: "192.0.2.9"},
		"another subnet":           {has: "wg0=10.0.0.1/24 eth0=198.51.100.9/24", want: "198.51.100.9"},
		"a renamed device":         {has: "wg0=10.0.0.1/24 ens3=192.0.2.9/24", want: "192.0.2.9"},
		"the device is down":       {has: "wan=198.51.100.9/24", want: "lost"},
		"the flag names a device":  {has: "wan=198.51.100.9/24", flag: "wan", want: "198.51.100.9"},
		"the flag has an address":  {has: "eth0=192.0.2.8/24 eth0=192.0.2.9/24", flag: "192.0.2.9:2377", want: "192.0.2.9"},
		"only a floating address":  {has: "eth0=192.0.2.100/24", want: "lost"},
		"only IPv6":                {has: "eth0=2001:db8::1/64", want: "lost"},
		"the disk has moved":       {has: "eth0=192.0.2.9/24", other: true, want: "192.0.2.9"},
		"the disk has been copied": {has: "eth0=192.0.2.9/24", other: true, present: true, want: "taken"},
	} {
		mac := "first"
		if c.other {
			mac = "second"
		}
		id := identity.Identity{Name: "n", Addr: netip.MustParseAddr("192.0.2.1"), Homes: homes("eth0=192.0.2.1/24", "first")}
		m := Machine{Flag: c.flag, Assignment: func() *assignment.Assignment { return floating },
			Addrs: func() ([]identity.Home, error) { return homes(c.has, mac), nil }}
		present := func(context.Context, netip.AddrPort) bool { return c.present }
		err := m.Settle(t.Context(), &id, nil, present, t.TempDir(), slog.New(slog.DiscardHandler))
		got := id.Addr.String()
		if lost, ok := errors.AsType[*LostError](err); ok {
			got = map[bool]string{false: "lost", true: "taken"}[lost.Taken]
		}
		if got != c.want {
			t.Errorf("%s: %s (%v), want %s", name, got, err, c.want)
		}
	}
}
