package overlay_test

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// step returns a View with one random change. It has few addresses, so that services and tasks often claim the same.
func step(r *rand.Rand, was *spec.View, version uint64) *spec.View {
	v := *was
	v.Peers, v.Networks, v.Services = slices.Clone(v.Peers), slices.Clone(v.Networks), slices.Clone(v.Services)
	v.Sandboxes, v.Endpoints, v.Away = slices.Clone(v.Sandboxes), slices.Clone(v.Endpoints), slices.Clone(v.Away)
	which, stays, id := r.IntN(4)/3, r.IntN(5) > 0, fmt.Sprint("t", r.IntN(4))
	n := with(second).Networks[which]
	addrs := ips(fmt.Sprintf("10.0.%d.%d", 1+which, 2+r.IntN(7)))
	switch r.IntN(20) {
	case 0:
		v.Underlay.MTU, v.Instance = 1300+200*r.IntN(2), []string{"i", "i", "j"}[r.IntN(3)]
		v.Underlay.Addr = ips("192.0.2.1", "192.0.2.1", "192.0.2.1", "2001:db8::1")[r.IntN(4)]
	case 1:
		v.Agents = []netip.AddrPort{netip.AddrPortFrom(ip("192.0.2.3"), uint16(2376+r.IntN(2))), netip.MustParseAddrPort("192.0.2.2:2377")}
	case 2, 3:
		n.Version, n.MTU, n.Subnets[0] = version, 1300*r.IntN(2), netip.PrefixFrom(n.Subnets[0].Addr(), 24+6*r.IntN(2))
		if v.Networks = slices.DeleteFunc(v.Networks, func(o spec.Network) bool { return o.ID == n.ID }); stays {
			v.Networks = append(v.Networks, n)
		}
	case 4, 5, 6, 7:
		i := r.IntN(3)
		p := small().Peers[i]
		p.Liveness, p.Away, p.Number, p.MTU, p.ControlPort = spec.Liveness(r.IntN(3)), r.IntN(2) == 0, p.Number+3*r.IntN(2), 1300+200*r.IntN(2), 2376+r.IntN(2)
		if v.Peers = slices.DeleteFunc(v.Peers, func(o spec.Peer) bool { return o.ID == p.ID }); stays || i == 0 && r.IntN(4) > 0 {
			v.Peers = append(v.Peers, p)
		}
	case 8, 9, 10:
		id = fmt.Sprint("s", r.IntN(2))
		if v.Services = slices.DeleteFunc(v.Services, func(o spec.Service) bool { return o.ID == id }); stays {
			v.Services = append(v.Services, spec.Service{ID: id, Version: version, VIPs: []spec.VIPs{{Network: n.ID, Addrs: addrs}},
				Spec: spec.ServiceSpec{Networks: []spec.NetworkAttachment{{Network: n.ID}}}})
		}
	case 11, 12:
		if v.Sandboxes = nil; stays {
			v.Sandboxes = []spec.Sandbox{{Task: "web", Netns: "web", DNSPort: 53, Attachments: []spec.Attachment{{Network: n.ID, Addrs: addrs}}}}
		}
	default:
		list := []*[]spec.Endpoint{&v.Endpoints, &v.Away}[r.IntN(4)/3]
		if *list = slices.DeleteFunc(*list, func(o spec.Endpoint) bool { return o.Task == id }); stays {
			*list = append(*list, spec.Endpoint{Task: id, Network: n.ID, Node: fmt.Sprint("n", 2+r.IntN(2)), Addrs: addrs, State: spec.EndpointState(r.IntN(3))})
		}
	}
	v.Sort()
	return &v
}

// TestUpdatesEqualDesired: a Memo that follows changes gives what a whole derivation gives, and never changes a State
// that it has returned.
func TestUpdatesEqualDesired(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	was, same := small(), overlay.Target{}.Same
	var memo overlay.Memo
	last, lastWant := memo.Desired(was), overlay.Desired(was)
	for i := range uint64(600) {
		v := step(r, was, i+1)
		got, want := memo.Update(v, v.Changes(was), v.ChangedOn(was)), overlay.Desired(v)
		if !same(got, want) {
			t.Fatalf("step %d (-whole, +updated):\n%s", i, goldentest.Delta(fieldsOf(want), fieldsOf(got)))
		}
		if !same(last, lastWant) {
			t.Fatalf("step %d has changed the State before it", i)
		}
		was, last, lastWant = v, got, want
	}
}

// TestUpdateWithoutEffect: a change that needs nothing of the kernel returns the very same State, which spares the diff.
func TestUpdateWithoutEffect(t *testing.T) {
	var memo overlay.Memo
	was, v := small(), small()
	first := memo.Desired(was)
	v.Endpoints[0].State = spec.EndpointActive
	v.Services = []spec.Service{{ID: "new", VIPs: []spec.VIPs{{Network: v.Networks[0].ID, Addrs: ips("10.0.1.2")}}}}
	if !memo.Update(v, v.Changes(was), v.ChangedOn(was)).Is(first) {
		t.Error("the State is made anew")
	}
}

// TestTargetEqualsDiff: a Target, which skips the routes that were right before, asks for what Diff asks for. The
// kernel follows the View late, and loses objects.
func TestTargetEqualsDiff(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	was, target := small(), overlay.NewTarget(nil)
	var memo overlay.Memo
	want := memo.Desired(was)
	have := want.Resolve(overlay.State{})
	for i := range uint64(250) {
		v := step(r, was, i+1)
		before := want
		was, want = v, memo.Update(v, v.Changes(was), v.ChangedOn(was))
		switch r.IntN(4) {
		case 0, 1:
			have = before.Resolve(have)
		case 2:
			have = want.Resolve(have)
			if o, ok := have.Get(vxlan.Key()).(overlay.VXLAN); ok && r.IntN(2) == 0 {
				o.Broken = true
				have.Add(o)
			} else {
				have.Remove(vxlan.Key())
			}
		}
		got, _ := target.Diff(want, have, time.Time{})
		if all, _ := overlay.Diff(want, have, time.Time{}); verbs(got) != verbs(all) {
			t.Fatalf("step %d (-Diff, +Target):\n%s", i, goldentest.Delta(verbs(all), verbs(got)))
		}
	}
}

func TestEachPartMakesADifference(t *testing.T) {
	for name, change := range map[string]func(*overlay.State){
		"":           func(*overlay.State) {},
		"Complete":   func(s *overlay.State) { s.Complete = false },
		"Owners":     func(s *overlay.State) { s.Owners = nil },
		"PortOwners": func(s *overlay.State) { s.PortOwners = nil },
		"Handovers":  func(s *overlay.State) { s.Handovers = map[string]overlay.Handover{"web": {}} },
		"objects":    func(s *overlay.State) { *s = s.Clone(); s.Add(overlay.Stray{}) },
	} {
		a := overlay.Desired(small())
		b := a
		change(&b)
		if same := (overlay.Target{}).Same(a, b); same != (name == "") {
			t.Errorf("with another %q, the States are the same: %t", name, same)
		}
		if is := a.Is(b); is != (name != "Complete" && name != "objects") {
			t.Errorf("with another %q, the States are one: %t", name, is)
		}
	}
}

// TestTargetSeesALostRoute: it asks for a route to another node's task until the kernel has that again.
func TestTargetSeesALostRoute(t *testing.T) {
	want, target := overlay.Desired(small()), overlay.NewTarget(nil)
	whole := want.Resolve(overlay.State{})
	less := whole.Clone()
	less.Remove(overlay.Route{Netns: appNetns, Dst: netip.MustParsePrefix("10.0.1.20/32")}.Key())
	for i, have := range []overlay.State{whole, less, less, whole, less} {
		if ops, _ := target.Diff(want, have, time.Time{}); len(ops) != whole.Len()-have.Len() {
			t.Errorf("pass %d: %v", i, ops)
		}
	}
}

// TestMemoForgetsWhatItMissed: changes while this node is unknown count when it is known again.
func TestMemoForgetsWhatItMissed(t *testing.T) {
	var memo overlay.Memo
	was := small()
	memo.Desired(was)
	for _, v := range []*spec.View{with(second, func(v *spec.View) { v.Peers = v.Peers[1:] }), with(second)} {
		if got := memo.Update(v, v.Changes(was), v.ChangedOn(was)); !got.Alike(overlay.Desired(v)) {
			t.Errorf("got\n%s", got)
		}
		was = v
	}
}
