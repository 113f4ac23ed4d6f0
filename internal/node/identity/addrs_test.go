package identity

import (
	"fmt"
	"strings"
	"testing"
)

func TestAdvertiseAddr(t *testing.T) {
	for in, want := range map[string]string{"192.0.2.1": "192.0.2.1", "[2001:db8::1]": "2001:db8::1", "::ffff:192.0.2.1": "192.0.2.1", "lo": "127.0.0.1"} {
		if got, err := advertiseAddr(in, false); err != nil || got.String() != want {
			t.Errorf("%s: %s, %v, want %s", in, got, err, want)
		}
	}
	for in, want := range map[string]string{"0.0.0.0": "is not reachable", "::": "is not reachable", "224.0.0.1": "is not reachable", "fe80::1": "link-local", "[fe80::1%lo]": "link-local", "[127.0.0.1]": "neither an address nor an interface", "nosuchif0": "neither an address nor an interface", "10.0.0.1/24": "neither an address nor an interface"} {
		if got, err := advertiseAddr(in, false); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: %s, %v, want %q", in, got, err, want)
		}
	}
}

// TestAddresses: where a node is reached, and what it binds.
func TestAddresses(t *testing.T) {
	for f, want := range map[AddrFlags]string{
		{Advertise: "127.0.0.1"}:      "127.0.0.1, listens at 127.0.0.1, VXLAN 127.0.0.1, NAT false",
		{Advertise: "127.0.0.1:2377"}: "127.0.0.1, listens at 127.0.0.1, VXLAN 127.0.0.1, NAT false",
		{Listen: "lo"}:                "127.0.0.1, listens at 127.0.0.1, VXLAN 127.0.0.1, NAT false",
		{Advertise: "lo", Listen: "0.0.0.0:2377", DataPath: "127.0.0.1"}: "127.0.0.1, listens at 127.0.0.1, VXLAN 127.0.0.1, NAT false",
		{Advertise: "[::1]:2377"}:                                  "::1, listens at ::1, VXLAN ::1, NAT false",
		{Advertise: "::1", Listen: "[::]:2377", DataPath: "[::1]"}: "::1, listens at ::1, VXLAN ::1, NAT false",
		{Advertise: "::1", Listen: "::", DataPath: "lo"}:           "::1, listens at ::1, VXLAN ::1, NAT false",
		{Listen: "lo", V6: true}:                                   "::1, listens at ::1, VXLAN ::1, NAT false",
		{Advertise: "192.0.2.1", Listen: "127.0.0.1:2377"}:         "192.0.2.1, listens at 127.0.0.1, VXLAN 127.0.0.1, NAT true",
	} {
		id := &Identity{ControlPort: 2377}
		err := id.SetAddrs(f)
		if got := fmt.Sprintf("%s, listens at %s, VXLAN %s, NAT %t", id.Addr, id.Listen(), id.DataPath(), id.NATed); err != nil || got != want {
			t.Errorf("%+v: %s, %v, want %s", f, got, err, want)
		}
		if id.Reached().IsValid() {
			t.Errorf("%+v: VXLAN is to go to %s", f, id.Reached())
		}
	}
	for f, want := range map[AddrFlags]string{
		{Listen: "192.0.2.1"}:                           "--listen-addr",
		{Advertise: "127.0.0.1", DataPath: "192.0.2.1"}: "--data-path-addr",
		{Listen: "127.0.0.1:2378"}:                      "--control-port 2378",
		{Listen: "nosuchif0"}:                           "nosuchif0",
		{Advertise: "2001:db8::1", Listen: "127.0.0.1"}: "one family",
		{Advertise: "fe80::1%lo"}:                       "link-local",
		{Advertise: "::1", Listen: "127.0.0.1"}:         "one address for both",
		{Advertise: "0.0.0.0", Listen: "127.0.0.1"}:     "not reachable",
	} {
		if err := (&Identity{ControlPort: 2377}).SetAddrs(f); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", f, err, want)
		}
	}
}
