package ipam

import (
	"fmt"
	"net/netip"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
)

// prefixes parses a list with spaces. A word that is no prefix gives the zero Prefix.
func prefixes(list string) (out []netip.Prefix) {
	for text := range strings.FieldsSeq(list) {
		p, _ := netip.ParsePrefix(text)
		out = append(out, p)
	}
	return out
}

// space returns a Space of the first prefix, with the others as ranges, and with some reserved addresses.
func space(t *testing.T, list string, reserved ...string) *Space {
	t.Helper()
	kept := map[netip.Addr]string{}
	for _, a := range reserved {
		kept[netip.MustParseAddr(a)] = "the gateway"
	}
	s, err := NewSpace(prefixes(list)[0], prefixes(list)[1:], kept)
	if err != nil {
		t.Fatal(err)
	}
	return s
}

func TestFreeBeforeSearchesDownwards(t *testing.T) {
	s := space(t, "10.0.0.0/24 10.0.0.8/30 10.0.0.32/30", "10.0.0.33", "10.0.0.35")
	for from, want := range map[string]string{
		"": "10.0.0.34", "10.0.0.200": "10.0.0.34", "10.0.0.35": "10.0.0.34", "10.0.0.34": "10.0.0.32",
		"10.0.0.32": "10.0.0.11", "10.0.0.11": "10.0.0.10", "10.0.0.9": "10.0.0.8", "10.0.0.8": "10.0.0.34",
	} {
		a, _ := netip.ParseAddr(from)
		if got := s.FreeBefore(a).String(); got != want || s.InUse() != 0 {
			t.Errorf("before %q: %s, want %s; %d in use", from, got, want, s.InUse())
		}
	}
	if got := space(t, "10.0.0.0/30", "10.0.0.1", "10.0.0.2").FreeBefore(netip.MustParseAddr("10.0.0.2")); got.IsValid() {
		t.Errorf("a full subnet has the free address %s", got)
	}
}

func TestInheritKeepsAddressesAndCursor(t *testing.T) {
	old := space(t, "10.0.0.0/24", "10.0.0.1")
	first, _ := old.Next("task a")
	second, _ := old.Next("task b")
	old.Release(second, "task b")

	s := space(t, "10.0.0.0/24 10.0.0.0/28", "10.0.0.1")
	if err := s.Inherit(old); err != nil {
		t.Fatal(err)
	}
	holder, _ := s.Holder(first)
	if next, _ := s.Next("task c"); holder != "task a" || next.String() != "10.0.0.4" || s.InUse() != 2 {
		t.Errorf("%s is held by %q, the next address is %s, and %d are in use", first, holder, next, s.InUse())
	}
	err := space(t, "10.0.0.0/24", "10.0.0.1", "10.0.0.2").Inherit(old)
	if want := "task a has the address 10.0.0.2, so it can't be reserved"; fmt.Sprint(err) != want {
		t.Errorf("got %v, want %s", err, want)
	}
}

// TestNextCrossesPages: full pages are skipped, and a released address is found in any of them.
func TestNextCrossesPages(t *testing.T) {
	s := space(t, "10.0.0.0/18")
	for s.Free() > 0 {
		if _, err := s.Next("task"); err != nil {
			t.Fatal(err)
		}
	}
	for _, text := range []string{"10.0.32.0", "10.0.16.64", "10.0.15.255", "10.0.63.254", "10.0.48.0", "10.0.0.1"} {
		a := netip.MustParseAddr(text)
		s.Release(a, "task")
		if got, err := s.Next("task"); got != a {
			t.Errorf("the only free address is %s, got %s, %v", a, got, err)
		}
	}
}

func TestNextKeepsToItsWindow(t *testing.T) {
	s := space(t, "fd00::/64 fd00::1:ff00:0/104 fd00::2:0:0/96")
	for cursor, want := range map[string]string{
		"fd00::1:ff12:3456": "fd00::1:ff12:3457", "fd00::1:ffff:ffff": "fd00::2:0:0",
		"fd00::2:ff:fffe": "fd00::2:ff:ffff", "fd00::2:100:0": "fd00::1:ff00:0",
	} {
		s.SetCursor(netip.MustParseAddr(cursor))
		if got, _ := s.Next("task"); got.String() != want {
			t.Errorf("after %s comes %s, want %s", cursor, got, want)
		}
	}
	if err := s.Take(netip.MustParseAddr("fd00::2:100:0"), "task"); err != nil || s.Free() != 2*Window-4 {
		t.Errorf("an address behind the window: %v, and %d are free", err, s.Free())
	}
}

func TestAnswersAndRefusals(t *testing.T) {
	golden := goldentest.Open(t)
	var b strings.Builder
	section := func(name string) { golden.Check(name, b.String()); b.Reset() }

	for _, list := range []string{"none", "10.0.0.1/24", "10.0.0.0/24 none", "10.0.0.0/24 10.0.0.1/28", "10.0.0.0/24 10.0.1.0/28",
		"10.0.0.0/24 10.0.0.0/23", "10.0.0.0/24 10.0.0.0/24", "10.0.0.0/24 10.0.0.16/28 10.0.0.128/25 10.0.0.0/26"} {
		fmt.Fprintf(&b, "%s: %v\n", list, newSpaceErr(prefixes(list)[0], prefixes(list)[1:]...))
	}
	section("a subnet is masked, and its ranges lie apart in it")

	for _, list := range []string{"10.0.0.0/30", "10.0.0.0/24 10.0.0.0/30 10.0.0.8/31"} {
		s := space(t, list, "10.0.0.0", "10.0.0.1", "10.0.0.99", "10.9.0.1")
		var err error
		for err == nil {
			_, err = s.Next("task")
		}
		fmt.Fprintf(&b, "%d in use: %v\n", s.InUse(), err)
	}
	section("a full subnet counts only the addresses that were given out")

	for _, c := range []struct {
		pools string
		bits  int
	}{
		{"", 24}, {"10.0.0.0/8", 7}, {"10.0.0.0/8", 8}, {"10.0.0.0/8", 30}, {"10.0.0.0/8", 31}, {"none", 24}, {"10.0.0.1/8", 24},
		{"10.0.0.0/7", 24}, {"fc00::/7", 24}, {"10.0.0.0/24", 24}, {"10.0.0.0/25", 24}, {"fd00::/65", 24}, {"127.0.0.0/8", 24},
		{"10.0.0.0/8 172.16.0.0/12 10.1.0.0/16", 24},
	} {
		fmt.Fprintf(&b, "%s by /%d: %v\n", c.pools, c.bits, ValidatePools(prefixes(c.pools), c.bits))
	}
	section("pools have room for a subnet, and lie apart")

	p := prefixes("10.0.1.0/24 10.0.0.0/23 10.0.0.0/24 172.16.0.0/24 none")
	taken := []Block{{p[0], ByNetwork, "late"}, {p[2], ByNetwork, "b"}, {p[2], ByNetwork, "a"}, {p[2], ByHostRoute, ""},
		{p[1], ByReserved, "the nodes"}, {p[3], ByHostRoute, ""}, {p[4], ByNetwork, "invalid"}}
	for _, n := range []int{0, 1, 2, 3, 4, 5} {
		fmt.Fprintln(&b, CheckSubnet(prefixes("10.0.0.0/16")[0], taken[:n]))
	}
	fmt.Fprintln(&b, CheckSubnet(p[3], taken))
	section("an overlap names the first block")

	for _, c := range [][2]string{{"", "none"}, {"10.0.0.0/23", "none"}, {"172.16.0.0/24 10.0.1.0/24", "10.0.1.0/24"}, {"fd00::/65", "none"},
		{"10.0.0.0/22", "10.0.3.0/24"}, {"10.0.0.0/22", "10.0.2.0/25"}, {"10.1.0.0/24 10.2.0.0/24", "10.1.0.0/24"},
		{"10.1.0.0/23 10.0.0.0/22", "10.0.2.0/24"}, {"fd00::/48", "fd00:0:0:ff::/64"}} {
		next, err := NextSubnet(prefixes(c[0]), 24, prefixes(c[1])[0], taken)
		fmt.Fprintf(&b, "in %q after %s: %s, %v\n", c[0], c[1], next, err)
	}
	section("the next subnet follows the last, or the error counts what fills the pools")
}

func TestNextSubnetReturnsToThePoolsStart(t *testing.T) {
	p := prefixes("10.0.0.0/22 10.0.2.0/24 10.0.3.0/24")
	if got, err := NextSubnet(p[:1], 24, p[1], []Block{{Prefix: p[2]}}); got.String() != "10.0.0.0/24" {
		t.Errorf("got %s, %v", got, err)
	}
	if got, _ := NextSubnet(p[:1], 24, netip.Prefix{}, []Block{{Prefix: netip.MustParsePrefix("10.0.0.255/32")}}); got.String() != "10.0.1.0/24" {
		t.Errorf("with the last address of the first subnet taken, the next is %s", got)
	}
}

func TestNobodyHoldsAFreeOrForeignAddress(t *testing.T) {
	s := space(t, "10.0.0.0/24", "10.9.0.1")
	if _, held := s.Holder(netip.MustParseAddr("10.9.0.1")); held || s.Release(netip.MustParseAddr("10.0.0.7"), "") {
		t.Error("an address outside of the subnet is reserved, or a free one is released")
	}
}
