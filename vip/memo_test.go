package vip_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

// step returns a View with one random change. It has few addresses, so that services and tasks often claim the same.
func step(r *rand.Rand, was *spec.View, version uint64) *spec.View {
	v := *was
	v.Peers, v.Networks = slices.Clone(v.Peers), slices.Clone(v.Networks)
	v.Services, v.Endpoints = slices.Clone(v.Services), slices.Clone(v.Endpoints)
	id := func(kind string, of int) string { return fmt.Sprint(kind, 1+r.IntN(of)) }
	one := r.IntN(4) > 0
	network := []string{"aaa", "aaa", "bbb"}[r.IntN(3)]
	addr := func(network string) []netip.Addr {
		return []netip.Addr{netip.AddrFrom4([4]byte{10, 0, network[0] - 'a' + 1, byte(2 + r.IntN(12))})}
	}
	switch r.IntN(12) {
	case 0:
		v.Complete, v.Instance = r.IntN(2) == 0, id("i", 2)
	case 1:
		n := map[string]spec.Network{"aaa": netA, "bbb": netB}[network]
		n.Version, n.Name = version, id("net", 2)
		if v.Networks = slices.DeleteFunc(v.Networks, func(o spec.Network) bool { return o.ID == network }); one {
			v.Networks = append(v.Networks, n)
		}
	case 2, 3:
		p := spec.Peer{ID: id("n", 3), Liveness: spec.Liveness(r.IntN(3))}
		if v.Peers = slices.DeleteFunc(v.Peers, func(o spec.Peer) bool { return o.ID == p.ID }); one {
			v.Peers = append(v.Peers, p)
		}
	case 4:
		v.Labels = spec.NodeLabels{power: {id("n", 3): id("", 4)}}
	case 5, 6:
		s := svc(id("s", 3), spec.EndpointModeVIP, spec.VIPs{Network: "aaa", Addrs: addr("aaa")}, spec.VIPs{Network: "bbb", Addrs: addr("bbb")})
		s.Version, s.Spec.Networks = version, []spec.NetworkAttachment{{Network: "aaa"}, {Network: "bbb"}}
		s.Spec.Balance = []spec.Balance{{}, {Weight: power}, {Prefer: []string{spec.PreferNode}}}[r.IntN(3)]
		if r.IntN(2) == 0 {
			s.Ingress, s.Spec.Routes = network, []spec.Route{{Host: "a.test"}}
		}
		if v.Services = slices.DeleteFunc(v.Services, func(o spec.Service) bool { return o.ID == s.ID }); one {
			v.Services = append(v.Services, s)
		}
	default:
		e := spec.Endpoint{Task: id("t", 9), Service: []string{"s1", "s1", "s2", "s3", ""}[r.IntN(5)], Network: network, Node: id("n", 3),
			Addrs: addr(network), State: []spec.EndpointState{spec.EndpointActive, spec.EndpointState(r.IntN(4))}[r.IntN(2)]}
		if v.Endpoints = slices.DeleteFunc(v.Endpoints, func(o spec.Endpoint) bool { return o.Key() == e.Key() }); one {
			v.Endpoints = append(v.Endpoints, e)
		}
	}
	v.Sort()
	return &v
}

// TestUpdatesEqualDesired: a Memo that follows changes gives what a whole derivation gives, and never changes a
// State that it has returned.
func TestUpdatesEqualDesired(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	was := &spec.View{Self: "n1", Networks: []spec.Network{netA, netB}}
	var memo vip.Memo
	last, lastWant := memo.Update(was, 0, nil), vip.Desired(was)
	same := func(a, b vip.State) bool {
		return vip.Target{}.Same(a, b) &&
			slices.EqualFunc(a.Networks, b.Networks, func(x, y vip.Network) bool { return slices.Equal(x.Claimed, y.Claimed) })
	}
	for i := range uint64(2000) {
		v := step(r, was, i+1)
		got, want := memo.Update(v, v.Changes(was), v.ChangedOn(was)), vip.Desired(v)
		if !same(got, want) {
			t.Fatalf("step %d:\n got %s\nwant %s", i, goldentest.Fields(got), goldentest.Fields(want))
		}
		if !same(last, lastWant) {
			t.Fatalf("step %d has changed the State before it", i)
		}
		was, last, lastWant = v, got, want
	}
}

// TestUpdatesShareWhatStays: the lists of an unchanged server are the same memory, so nobody has to compare them.
func TestUpdatesShareWhatStays(t *testing.T) {
	was, v := twoServices(), twoServices()
	v.Endpoints[0].State = spec.EndpointDraining
	var memo vip.Memo
	before := memo.Desired(was)
	for name, after := range map[string]vip.State{
		"Memo":  memo.Update(v, v.Changes(was), v.ChangedOn(was)),
		"State": before.Update(v, v.ChangedOn(was)),
	} {
		if !(vip.Target{}).Same(after, vip.Desired(v)) {
			t.Errorf("%s: got %s", name, text(after))
		}
		if &after.Networks[1].Servers[0] != &before.Networks[1].Servers[0] {
			t.Errorf("%s derives an unchanged network anew", name)
		}
		if name == "Memo" && &after.Networks[0].Servers[1].Backends[0] != &before.Networks[0].Servers[1].Backends[0] {
			t.Error("Memo derives an unchanged server anew")
		}
	}
}

// TestANewClientChangesWhoIsNear: the memo derives a service that prefers near replicas anew when other tasks come.
func TestANewClientChangesWhoIsNear(t *testing.T) {
	was, v := twoServices(), twoServices()
	was.Services[0].Spec.Balance.Prefer, v.Services[0].Spec.Balance.Prefer = []string{spec.PreferNode}, []string{spec.PreferNode}
	for i := range 3 {
		v.Endpoints = append(v.Endpoints, ep(fmt.Sprint("u", i), "", "aaa", "n1", spec.EndpointIdle, fmt.Sprint("10.0.1.", 50+i)))
	}
	var memo vip.Memo
	before := memo.Desired(was).Networks[0].Servers[0].Takes()
	if after := memo.Update(v, v.Changes(was), v.ChangedOn(was)).Networks[0].Servers[0].Takes(); len(before) != 1 || len(after) != 3 {
		t.Errorf("connections go to %v, and with three more clients here to %v", before, after)
	}
}
