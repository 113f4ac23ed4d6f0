package overlay

import (
	"fmt"
	"net/netip"
	"reflect"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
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
	for _, both := range [][2]Object{emptyAndFull[Underlay](), emptyAndFull[Forwarding](), emptyAndFull[Router6](), emptyAndFull[Members](),
		emptyAndFull[Secrecy](), emptyAndFull[WireGuard](), emptyAndFull[WGPeer](), emptyAndFull[Namespace](), emptyAndFull[Sandbox](),
		emptyAndFull[Sysctl](), emptyAndFull[Filter](), emptyAndFull[Guard](), emptyAndFull[VXLAN](), emptyAndFull[Egress](), emptyAndFull[Port](),
		emptyAndFull[Addr](), emptyAndFull[Neigh](), emptyAndFull[FDB](), emptyAndFull[Route](), emptyAndFull[WayBack](), emptyAndFull[Redirect](),
		emptyAndFull[Stray](), emptyAndFull[Oddity](), emptyAndFull[Remark]()} {
		empty, full := both[0], both[1]
		var key []string
		for i := range reflect.TypeOf(full).NumField() {
			other := reflect.New(reflect.TypeOf(full)).Elem()
			other.Set(reflect.ValueOf(full))
			if other.Field(i).SetZero(); other.Interface().(Object).Key() != full.Key() {
				key = append(key, other.Type().Field(i).Name)
			}
		}
		golden.Check(reflect.TypeOf(full).Name(), fmt.Sprintf("empty: %q, %q\nfull: %q, %q\nkey %s, rank %d, in %q on %q, ordered by %q",
			empty.label(), empty, full.label(), full, key, full.rank(), full.place(), full.device(), full.order()))
	}
	s := State{Owners: map[string]objects.Owner{"app": {Kind: objects.Network, Name: "app"}}}
	s.Add(Forwarding{Table: "nat"})
	for text := range strings.FieldsSeq("0.0.0.0/0 ::/0 10.0.0.0/8") {
		s.Add(Route{Netns: "app", Dst: netip.MustParsePrefix(text)})
	}
	golden.Check("a State lists its objects by namespace", s.String())
}
