package policy

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/spec"
)

// fake is a kernel that refuses what nftables refuses: an element or a rule that refers to what
// isn't there, and the removal of what is missing or in use.
type fake map[string]Network

func (f fake) Observe(_ context.Context, want State) (out State, _ error) {
	for _, w := range want.Networks {
		h, ok := f[w.ID]
		if !ok {
			h = Network{ID: w.ID}
		}
		out.Networks = append(out.Networks, h)
	}
	return out, nil
}

func (f fake) Apply(_ context.Context, op reconcile.Op) error {
	o := op.(Op)
	h := f[o.Network.ID]
	switch o.Verb {
	case Delete:
		delete(f, o.Network.ID)
		return nil
	case Put:
		o, h = Between(o.Network, Network{}), Network{}
	}
	n := o.Network
	n.Lists, n.Entries = maps.Clone(h.Lists), maps.Clone(h.Entries)
	if n.Lists == nil {
		n.Lists, n.Entries = map[List]string{}, map[Entry]bool{}
	}
	for _, l := range o.Lists {
		n.Lists[l] = o.Network.Lists[l]
	}
	for _, e := range o.Del {
		if !n.Entries[e] {
			return fmt.Errorf("%v is not there", e)
		}
		delete(n.Entries, e)
	}
	for _, e := range o.Add {
		n.Entries[e] = true
	}
	for _, l := range o.DelLists {
		delete(n.Lists, l)
	}
	for e := range n.Entries {
		if _, ok := n.Lists[e.List]; e.Way != "" && !ok {
			return fmt.Errorf("%v leads to no list", e)
		}
		if e.Way == "" && e.ID != "" && !n.Entries[Entry{List: e.List}] {
			return fmt.Errorf("%v is in no set", e)
		}
	}
	for l, rules := range n.Lists {
		for _, a := range spec.ParseAllows(strings.Fields(rules)) {
			if a.Service != "" && !n.Entries[Entry{List: List{ID: a.Service}}] {
				return fmt.Errorf("list %v refers to the set of %s, which is not there", l, a.Service)
			}
		}
	}
	f[o.Network.ID] = n
	return nil
}

func pass(t *testing.T, f fake, v *spec.View) (ops []reconcile.Op) {
	t.Helper()
	want, target := Desired(v), Target{f}
	have, _ := f.Observe(t.Context(), want)
	ops, _ = target.Diff(want, have, time.Now())
	for _, o := range ops {
		if err := f.Apply(t.Context(), o); err != nil {
			t.Fatalf("%s: %v", o, err)
		}
	}
	return ops
}

var net = spec.Network{ID: "neta", Name: "app", Subnets: []netip.Prefix{netip.MustParsePrefix("10.1.0.0/24")}, Gateways: []netip.Addr{netip.MustParseAddr("10.1.0.1")}}

func random(r *rand.Rand) *spec.View {
	v := &spec.View{Self: "node1", Instance: "shoal", Complete: true, Networks: []spec.Network{net}}
	v.Networks[0].Policy = []string{"", spec.PolicyDeny}[r.IntN(2)]
	list := func() (out []string) {
		for range r.IntN(3) {
			out = append(out, []string{"service=s0", "service=s1:80", "service=s9", "network=app", "192.0.2.0/24:53/udp"}[r.IntN(5)])
		}
		return out
	}
	for i := range 4 {
		if r.IntN(4) > 0 {
			v.Services = append(v.Services, spec.Service{ID: fmt.Sprintf("id%d", i), Spec: spec.ServiceSpec{Name: fmt.Sprintf("s%d", i), AllowFrom: list(), AllowTo: list(), Networks: []spec.NetworkAttachment{{Network: net.ID}}},
				VIPs: []spec.VIPs{{Network: net.ID, Addrs: []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(100 + i)})}}}})
		}
	}
	for i := range 12 {
		service := ""
		if k := r.IntN(6); k < 5 {
			service = fmt.Sprintf("id%d", k)
		}
		a := []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(10 + r.IntN(12))})}
		if r.IntN(3) == 0 {
			v.Sandboxes = append(v.Sandboxes, spec.Sandbox{Task: fmt.Sprint(i), Service: service, Attachments: []spec.Attachment{{Network: net.ID, Addrs: a}}})
		} else {
			v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: fmt.Sprint(i), Service: service, Network: net.ID, Addrs: a})
		}
	}
	v.Sort()
	return v
}

// TestConverges: from any state to any other in one pass, in an order that the kernel accepts. An
// address has one identity, and its own node knows it best.
func TestConverges(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	f := fake{}
	for range 2000 {
		v := random(r)
		pass(t, f, v)
		if ops := pass(t, f, v); len(ops) > 0 {
			t.Fatalf("a second pass has to do: %v", ops)
		}
		if got := f[net.ID].Policed; got != v.Policed(net.ID) {
			t.Fatalf("there is a table: %t, but the View says %t", got, v.Policed(net.ID))
		}
		owners := map[netip.Addr][]string{}
		for e := range f[net.ID].Entries {
			if e.Way == "" && e.ID != "" && e.Addr.IsValid() {
				owners[e.Addr] = append(owners[e.Addr], e.ID)
			}
		}
		for a, ids := range owners {
			i := slices.IndexFunc(v.Sandboxes, func(b spec.Sandbox) bool { return b.Attachments[0].Addrs[0] == a })
			if len(ids) != 1 || i >= 0 && v.Sandboxes[i].Service != ids[0] {
				t.Fatalf("%s belongs to %v", a, ids)
			}
		}
	}
}

// TestIncomplete: while a View isn't complete, no rule and no address goes, but an address that
// belongs to another service loses what it was allowed.
func TestIncomplete(t *testing.T) {
	r := rand.New(rand.NewPCG(3, 4))
	for range 500 {
		f := fake{}
		was, v := random(r), random(r)
		was.Networks[0].Policy, v.Networks[0].Policy = spec.PolicyDeny, spec.PolicyDeny
		pass(t, f, was)
		before := f[net.ID]
		v.Complete = false
		pass(t, f, v)
		now, want := f[net.ID], Desired(v).Networks[0]
		for e := range before.Entries {
			if known := want.Entries[Entry{Addr: e.Addr}]; e.Addr.IsValid() && now.Entries[e] != (!known || want.Entries[e]) {
				t.Fatalf("%v is there: %t, and its address is known: %t", e, now.Entries[e], known)
			}
		}
		for l := range before.Lists {
			if _, ok := now.Lists[l]; !ok {
				t.Fatalf("list %v has gone", l)
			}
		}
	}
}

// TestOneMoreTask: a new task changes elements of its address, and no rule.
func TestOneMoreTask(t *testing.T) {
	f := fake{}
	v := random(rand.New(rand.NewPCG(5, 6)))
	v.Networks[0].Policy = spec.PolicyDeny
	pass(t, f, v)
	v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: "new", Service: v.Services[0].ID, Network: net.ID, Addrs: []netip.Addr{netip.MustParseAddr("10.1.0.99")}})
	ops := pass(t, f, v)
	if len(ops) != 1 {
		t.Fatal(ops)
	}
	if o := ops[0].(Op); o.Verb != Change || len(o.Lists)+len(o.DelLists)+len(o.Del) > 0 || len(o.Add) > 4 {
		t.Errorf("%s: %+v", o, o)
	}
}
