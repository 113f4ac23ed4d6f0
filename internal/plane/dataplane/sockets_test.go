package dataplane

import (
	"math/rand/v2"
	"net/netip"
	"reflect"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/fastpath"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// TestSocketServers: modes that remember clients or count connections stay with the rules.
func TestSocketServers(t *testing.T) {
	a := netip.MustParseAddr("10.0.1.9")
	var all []vip.Server
	for i, p := range []vip.Policy{{}, {Mode: spec.BalanceRandom}, {Mode: spec.BalanceHash}, {Mode: spec.BalanceLeastConn},
		{Affinity: time.Hour}, {Mode: spec.BalanceRandom, Affinity: time.Hour}} {
		all = append(all, vip.Server{VIP: addrOf(10, 1, i), Policy: p, Backends: []vip.Backend{{Addr: a, Weight: 3}}})
	}
	backends := []fastpath.Backend{{Addr: a, Weight: 3}}
	want := []fastpath.Server{{VIP: all[0].VIP, Backends: backends}, {VIP: all[1].VIP, Random: true, Backends: backends}}
	if got := (socketServers{}).update(all).are; !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
}

// After any series of changes, the updated servers equal those that are selected anew.
func TestSocketServersFollowChanges(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 5))
	var kept socketServers
	for step := range 2000 {
		var all []vip.Server
		for i := range 4 {
			s := vip.Server{VIP: addrOf(10, 1, i),
				Policy: *one(r, []vip.Policy{{}, {Mode: spec.BalanceRandom}, {Mode: spec.BalanceHash}})}
			for k := range r.IntN(3) {
				s.Backends = append(s.Backends, vip.Backend{Addr: addrOf(10, 2, k), Weight: r.IntN(2)})
			}
			if r.IntN(4) > 0 {
				all = append(all, s)
			}
		}
		kept = kept.update(all)
		if want := (socketServers{}).update(all).are; !reflect.DeepEqual(kept.are, want) {
			t.Fatalf("step %d: %+v, want %+v", step, kept.are, want)
		}
	}
}
