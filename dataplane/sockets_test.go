package dataplane

import (
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/shoalnet/shoal/fastpath"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// TestSocketServers: modes that remember clients or count connections stay with the rules.
func TestSocketServers(t *testing.T) {
	a := netip.MustParseAddr("10.0.1.9")
	var all []vip.Server
	for _, p := range []vip.Policy{{}, {Mode: spec.BalanceRandom}, {Mode: spec.BalanceHash}, {Mode: spec.BalanceLeastConn},
		{Affinity: time.Hour}, {Mode: spec.BalanceRandom, Affinity: time.Hour}} {
		all = append(all, vip.Server{Policy: p, Backends: []vip.Backend{{Addr: a, Weight: 3}}})
	}
	backends := []fastpath.Backend{{Addr: a, Weight: 3}}
	if got, want := (socketServers{}).update(all).are, []fastpath.Server{{Backends: backends}, {Random: true, Backends: backends}}; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}
