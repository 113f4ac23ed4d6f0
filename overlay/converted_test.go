package overlay_test

import (
	"net/netip"
	"testing"

	"github.com/shoalnet/shoal/overlay"
)

// TestIncompleteViewKeepsNetworksClosed: a View that may lack networks opens none to plain packets, and closes none to
// WireGuard's. Only a complete one does.
func TestIncompleteViewKeepsNetworksClosed(t *testing.T) {
	var have overlay.State
	have.Add(overlay.Secrecy{Converts: true, Converted: "999 4097 4098", Closed: "4097"})
	wanted := overlay.Secrecy{Converts: true, Converted: "4096 4098", Closed: "4096"}
	for _, c := range []struct {
		name     string
		complete bool
		wanted   overlay.Secrecy
		have     overlay.State
		want     overlay.Secrecy
	}{
		{"incomplete", false, wanted, have, overlay.Secrecy{Converts: true, Converted: "999 4096 4097 4098", Closed: "4096 4097"}},
		{"incomplete and empty", false, overlay.Secrecy{Converts: true}, have, overlay.Secrecy{Converts: true, Converted: "999 4097 4098", Closed: "4097"}},
		{"complete", true, wanted, have, wanted},
		{"nothing observed", false, wanted, overlay.State{}, wanted},
		{"a cluster without conversions", false, overlay.Secrecy{}, have, overlay.Secrecy{}},
	} {
		want := overlay.State{Complete: c.complete}
		want.Add(c.wanted)
		if got := want.Resolve(c.have).Get(wanted.Key()); got != c.want {
			t.Errorf("%s: got %#v, want %#v", c.name, got, c.want)
		}
	}
}

func TestWhichTunnelsChangeInPlace(t *testing.T) {
	for c, want := range map[[2]string]bool{
		{"192.0.2.1", "192.0.2.1"}: true, {"192.0.2.1", "192.0.2.9"}: true, {"192.0.2.1", ""}: true, {"", "192.0.2.1"}: true,
		{"2001:db8::1", "2001:db8::1"}: true, {"2001:db8::1", "::"}: true, {"2001:db8::1", "2001:db8::9"}: false, {"::", "2001:db8::1"}: true,
		{"192.0.2.1", "::"}: false, {"2001:db8::1", ""}: false,
	} {
		from, _ := netip.ParseAddr(c[0])
		to, _ := netip.ParseAddr(c[1])
		if got := (overlay.VXLAN{Local: from}).Becomes(overlay.VXLAN{Local: to}); got != want {
			t.Errorf("the source %q becomes %q in place: %t", c[0], c[1], got)
		}
	}
	if none := (overlay.VXLAN{}); none.Becomes(overlay.VXLAN{VNI: 1}) || none.Becomes(overlay.VXLAN{Port: 1}) || none.HasSource() {
		t.Error("a device gets another VNI or port in place, or has a source without an address")
	}
}
