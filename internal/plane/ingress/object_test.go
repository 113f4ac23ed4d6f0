package ingress

import (
	"fmt"
	"net/netip"
	"reflect"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/filled"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
)

func emptyAndFull[O Object]() [2]Object {
	var empty O
	return [2]Object{empty, filled.Value[O]()}
}

// TestWhatObjectsSay: users read these texts in status and in the log, and the key decides what is one object.
func TestWhatObjectsSay(t *testing.T) {
	golden := goldentest.Open(t)
	for _, both := range [][2]Object{emptyAndFull[HostTable](), emptyAndFull[Localnet](), emptyAndFull[Route](), emptyAndFull[Private](),
		emptyAndFull[Port](), emptyAndFull[Holder](), emptyAndFull[Kept](), emptyAndFull[Table](), emptyAndFull[Node](), emptyAndFull[Entry](),
		emptyAndFull[Local](), emptyAndFull[SourcePorts](), emptyAndFull[Floating](), emptyAndFull[Relay](), emptyAndFull[Hop](),
		emptyAndFull[Bound](), emptyAndFull[Exit](), emptyAndFull[Alias](), emptyAndFull[Direct]()} {
		empty, full := both[0], both[1]
		var key []string
		for i := range reflect.TypeOf(full).NumField() {
			other := reflect.New(reflect.TypeOf(full)).Elem()
			other.Set(reflect.ValueOf(full))
			if other.Field(i).SetZero(); other.Interface().(Object).Key() != full.Key() {
				key = append(key, other.Type().Field(i).Name)
			}
		}
		golden.Check(reflect.TypeOf(full).Name(), fmt.Sprintf("empty: %q, %q\nfull: %q, %q\nkey %s, rank %d, in %q",
			empty.label(), empty, full.label(), full, key, full.rank(), NetnsOf(full)))
	}
	golden.Check("a task without a holder", Bound{Dev: "sht1", Via: NoHolder, Fault: "no rule"}.String())
}

func TestObjectsKnowTheirIPVersion(t *testing.T) {
	for _, a := range []netip.Addr{netip.IPv4Unspecified(), netip.IPv6Unspecified()} {
		v6, to := a.Is6(), netip.AddrPortFrom(a, 1)
		for _, o := range []Object{HostTable{V6: v6}, Route{Addr: a}, Private{a}, Port{To: to}, Holder{V6: v6}, Kept{Addr: a}, Table{V6: v6},
			Node{V6: v6}, Entry{To: to}, Local{V6: v6}, SourcePorts{V6: v6}, Floating{Addr: a}, Bound{V6: v6}, Exit{Addr: a}, Alias{Link: a}, Direct{Addr: a}} {
			if Is6(o) != v6 {
				t.Errorf("%#v is for IPv6: %t", o, !v6)
			}
		}
	}
}
