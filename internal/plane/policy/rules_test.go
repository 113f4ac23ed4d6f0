package policy

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/internal/testkit/seedtest"
	"github.com/shoalnet/shoal/spec"
)

func at(host int) []netip.Addr { return []netip.Addr{netip.AddrFrom4([4]byte{10, 1, 0, byte(host)})} }

func service(name string, vip int) spec.Service {
	return spec.Service{ID: name + "-id", VIPs: []spec.VIPs{{Network: net.ID, Addrs: at(vip)}},
		Spec: spec.ServiceSpec{Name: name, Networks: []spec.NetworkAttachment{{Network: net.ID}}}}
}

// shop has a db that only web may reach, a task of each, and one without a service.
func shop() *spec.View {
	v := &spec.View{Self: "node1", Instance: "shoal", Complete: true, Networks: []spec.Network{net},
		Services:  []spec.Service{service("db", 2), service("web", 3)},
		Sandboxes: []spec.Sandbox{{Task: "db1", Service: "db-id", Attachments: []spec.Attachment{{Network: net.ID, Addrs: at(12)}}}},
		Endpoints: []spec.Endpoint{{Task: "job", Network: net.ID, Addrs: at(14)}, {Task: "web1", Service: "web-id", Network: net.ID, Addrs: at(13)}}}
	v.Services[0].Spec.AllowFrom = []string{"web:5432"}
	return v
}

func text(s State) string {
	var lines []string
	for _, n := range s.Networks {
		for _, l := range slices.SortedFunc(maps.Keys(n.Lists), List.compare) {
			lines = append(lines, fmt.Sprintf("list %s %s: [%s]", l.Way, l.ID, n.Lists[l]))
		}
		of := map[List][]netip.Addr{}
		for _, e := range slices.SortedFunc(maps.Keys(n.Entries), compare) {
			of[e.List] = append(of[e.List], e.Addr)
		}
		for _, l := range slices.SortedFunc(maps.Keys(of), List.compare) {
			lines = append(lines, strings.ReplaceAll(fmt.Sprint("addresses of ", l, " ", of[l]), "invalid IP", "set"))
		}
		n.Lists, n.Entries = nil, nil
		lines = append(lines, goldentest.Fields(n))
	}
	return strings.Join(append(lines, fmt.Sprint("complete ", s.Complete)), "\n")
}

func TestDesiredRules(t *testing.T) {
	golden := goldentest.Open(t)
	base := text(Desired(shop()))
	golden.Check("only web may reach db", base)
	rule := func(name string, change func(v *spec.View, db, web *spec.Service)) {
		v := shop()
		change(v, &v.Services[0], &v.Services[1])
		golden.Check(name, goldentest.Delta(base, text(Desired(v))))
	}
	rule("without rules there is no table", func(_ *spec.View, db, _ *spec.Service) { db.Spec.AllowFrom = nil })
	rule("a network that denies gives everybody lists", func(v *spec.View, _, _ *spec.Service) { v.Networks[0].Policy = spec.PolicyDeny })
	rule("also without any rule", func(v *spec.View, db, _ *spec.Service) {
		v.Networks[0].Policy, db.Spec.AllowFrom = spec.PolicyDeny, nil
	})
	rule("a service's own outgoing rules replace those of the network", func(v *spec.View, _, web *spec.Service) {
		v.Networks[0].Policy, web.Spec.AllowTo = spec.PolicyDeny, []string{"db"}
	})
	rule("none leaves a service its own tasks", func(_ *spec.View, db, _ *spec.Service) { db.Spec.AllowFrom = []string{"none"} })
	rule("rules for unknown services and other networks are left out, and each other stands once", func(_ *spec.View, db, _ *spec.Service) {
		db.Spec.AllowFrom = []string{"nobody", "network=other", "192.0.2.0/24", "web:5432", "service=web:5432", "db", "network=app:80/tcp"}
	})
	rule("a name stands for all services that have it", func(v *spec.View, _, _ *spec.Service) {
		old := service("web", 4)
		old.ID = "old-id"
		v.Ruled = spec.NewCatalog(append(slices.Clone(v.Services), old))
	})
	rule("a service on another network has no lists and no name here", func(_ *spec.View, _, web *spec.Service) {
		web.Spec.Networks, web.Spec.AllowTo = nil, []string{"db"}
	})
	rule("the proxy may reach a service with routes", func(_ *spec.View, db, _ *spec.Service) {
		db.Ingress, db.Spec.Routes = net.ID, []spec.Route{{Host: "a.test"}}
	})
	rule("but only by the network that it enters", func(_ *spec.View, db, _ *spec.Service) { db.Spec.Routes = []spec.Route{{Host: "a.test"}} })
	rule("and not for a published port", func(_ *spec.View, db, _ *spec.Service) { db.Ingress = net.ID })
	rule("tasks of an unknown service get no connections", func(v *spec.View, _, _ *spec.Service) { v.Services = v.Services[:1] })
	rule("gateways and addresses of other networks are nobody's", func(v *spec.View, _, _ *spec.Service) {
		v.Endpoints[1].Addrs = slices.Concat(at(1), at(13), []netip.Addr{netip.MustParseAddr("10.2.0.1")})
		v.Sandboxes[0].Attachments = append(v.Sandboxes[0].Attachments, spec.Attachment{Network: "other", Addrs: at(20)})
	})
	rule("a local task comes before a VIP, and a VIP before gossip", func(v *spec.View, _, _ *spec.Service) {
		v.Sandboxes[0].Attachments[0].Addrs, v.Endpoints[1].Addrs = at(3), at(2)
	})
	rule("an attached container belongs to the service that selects it", func(v *spec.View, _, _ *spec.Service) {
		v.Sandboxes[0].Service, v.Sandboxes[0].Attachments[0].Service = "", "web-id"
	})
	rule("tasks of a node that is away keep their addresses, unless a living one has them", func(v *spec.View, _, _ *spec.Service) {
		v.Away = []spec.Endpoint{{Task: "db2", Service: "db-id", Network: net.ID, Addrs: slices.Concat(at(13), at(15))}}
	})
}

func TestDiffRules(t *testing.T) {
	golden := goldentest.Open(t)
	rule := func(name string, change func(want *spec.View, have *Network)) {
		v, have := shop(), Desired(shop())
		change(v, &have.Networks[0])
		want := Desired(v)
		ops, _ := Diff(want, have, time.Time{})
		if !(Target{}).Same(want, Desired(v)) {
			t.Errorf("%s: Diff has changed the wanted State", name)
		}
		var b strings.Builder
		for _, op := range ops {
			o := op.(Op)
			fmt.Fprintf(&b, "%s\n  %s of %s\n", o, o.Object(), goldentest.Fields(o.Owner()))
			if o.Verb == Change {
				fmt.Fprintf(&b, "  write %v\n  remove %v\n  add %v\n  delete %v\n", o.Lists, o.DelLists, o.Add, o.Del)
			}
		}
		golden.Check(name, b.String())
	}
	rule("nothing is done to what is as wanted", func(*spec.View, *Network) {})
	rule("a missing table is put", func(_ *spec.View, have *Network) { *have = Network{ID: have.ID} })
	rule("a faulty table is put", func(_ *spec.View, have *Network) { have.Fault = "no chain" })
	rule("a table without rules is deleted", func(v *spec.View, _ *Network) { v.Services = nil })
	rule("but not by an incomplete View", func(v *spec.View, _ *Network) { v.Services, v.Complete = nil, false })
	rule("and not twice", func(v *spec.View, have *Network) { v.Services, have.Policed = nil, false })
	rule("a network without a table hides no later one", func(v *spec.View, have *Network) {
		v.Networks, have.Fault = []spec.Network{{ID: "first"}, net}, "no chain"
	})
	rule("a changed rule is written", func(v *spec.View, _ *Network) { v.Services[0].Spec.AllowFrom = []string{"web:1"} })
	rule("also by an incomplete View", func(v *spec.View, _ *Network) { v.Services[0].Spec.AllowFrom, v.Complete = []string{"web:1"}, false })
	rule("a missing list is written even if it is empty", func(_ *spec.View, have *Network) { delete(have.Lists, List{To, Gone}) })
	rule("a stray list is removed", func(_ *spec.View, have *Network) { have.Lists[List{To, "stray"}] = "" })
	rule("a task that has gone is deleted", func(v *spec.View, _ *Network) { v.Endpoints = v.Endpoints[1:] })
	rule("but not while the View is incomplete", func(v *spec.View, _ *Network) { v.Endpoints, v.Complete = v.Endpoints[1:], false })
	rule("changes are sorted", func(v *spec.View, have *Network) {
		v.Networks[0].Policy, v.Endpoints = spec.PolicyDeny, nil
		for _, id := range []string{"e", "d", "c", "b", "a"} {
			have.Lists[List{To, id}], have.Entries[Entry{List: List{ID: id}}] = "", true
		}
	})
}

func TestEachFieldMakesADifference(t *testing.T) {
	for name, change := range map[string]func(*State, *Network){
		"":         func(*State, *Network) {},
		"Complete": func(s *State, _ *Network) { s.Complete = false },
		"ID":       func(_ *State, n *Network) { n.ID = "x" },
		"Name":     func(_ *State, n *Network) { n.Name = "x" },
		"Netns":    func(_ *State, n *Network) { n.Netns = "x" },
		"Deny":     func(_ *State, n *Network) { n.Deny = true },
		"Subnets":  func(_ *State, n *Network) { n.Subnets = nil },
		"Gateways": func(_ *State, n *Network) { n.Gateways = nil },
		"Policed":  func(_ *State, n *Network) { n.Policed = false },
		"Lists":    func(_ *State, n *Network) { n.Lists = nil },
		"Entries":  func(_ *State, n *Network) { n.Entries = nil },
		"Fault":    func(_ *State, n *Network) { n.Fault = "x" },
		"Absent":   func(_ *State, n *Network) { n.Absent = true },
	} {
		s := Desired(shop())
		change(&s, &s.Networks[0])
		if same := (Target{}).Same(s, Desired(shop())); same != (name == "") {
			t.Errorf("with another %q, the States are the same: %t", name, same)
		}
	}
}

// step returns a View with one random change.
func step(r *rand.Rand, was *spec.View, version uint64) *spec.View {
	v := *was
	v.Networks, v.Services, v.Sandboxes = slices.Clone(v.Networks), slices.Clone(v.Services), slices.Clone(v.Sandboxes)
	v.Endpoints, v.Away = slices.Clone(v.Endpoints), slices.Clone(v.Away)
	pick := func(of ...string) string { return of[r.IntN(len(of))] }
	rules := func() (out []string) {
		for range r.IntN(3) {
			out = append(out, pick("a", "b:80", "c", "network=app", "192.0.2.0/24"))
		}
		return out
	}
	stays, task, owner, network := r.IntN(4) > 0, pick("t1", "t2", "t3", "t4"), pick("s1", "s2", "s3", "s4", ""), pick(net.ID, net.ID, "other")
	switch r.IntN(14) {
	case 0:
		v.Networks[0].Policy, v.Networks[0].Version = pick("", spec.PolicyDeny), version
	case 1, 2, 3, 4, 5:
		s := service(pick("a", "b", "c"), 2+r.IntN(9))
		s.ID, s.Version, s.Spec.AllowFrom, s.Spec.AllowTo, s.Spec.Networks[0].Network = pick("s1", "s2", "s3", "s4"), version, rules(), rules(), network
		if v.Services = slices.DeleteFunc(v.Services, func(o spec.Service) bool { return o.ID == s.ID }); stays {
			v.Services = append(v.Services, s)
		}
	case 6, 7, 8:
		if v.Sandboxes = slices.DeleteFunc(v.Sandboxes, func(o spec.Sandbox) bool { return o.Task == task }); stays {
			v.Sandboxes = append(v.Sandboxes, spec.Sandbox{Task: task, Service: owner, Attachments: []spec.Attachment{{Network: network, Addrs: at(2 + r.IntN(9))}}})
		}
	default:
		list := []*[]spec.Endpoint{&v.Endpoints, &v.Away}[r.IntN(2)]
		if *list = slices.DeleteFunc(*list, func(o spec.Endpoint) bool { return o.Task == task }); stays {
			*list = append(*list, spec.Endpoint{Task: task, Service: owner, Network: network, Addrs: at(2 + r.IntN(9))})
		}
	}
	v.Sort()
	return &v
}

// TestUpdatesEqualDesired: a Memo that follows changes gives what a whole derivation gives, and never changes a
// State that it has returned.
func TestUpdatesEqualDesired(t *testing.T) {
	r := rand.New(rand.NewPCG(seedtest.Get(t, 1), 0))
	was := &spec.View{Networks: []spec.Network{net}}
	var memo Memo
	var last, lastWant State
	for i := range uint64(1500) {
		v := step(r, was, i+1)
		got, want := memo.Update(v, v.Changes(was), nil), Desired(v)
		if !(Target{}).Same(got, want) {
			t.Fatalf("step %d (-whole, +updated):\n%s", i, goldentest.Delta(text(want), text(got)))
		}
		if !(Target{}).Same(last, lastWant) {
			t.Fatalf("step %d has changed the State before it", i)
		}
		was, last, lastWant = v, got, want
	}
}

// TestUpdatesShareWhatStays: maps that haven't changed are the same memory, so nobody has to compare them.
func TestUpdatesShareWhatStays(t *testing.T) {
	var memo Memo
	first, v := memo.Desired(shop()).Networks[0], shop()
	v.Services[1].Version++
	if n := memo.Update(v, spec.ChangedServices, nil).Networks[0]; !shared(n.Lists, first.Lists) || !shared(n.Entries, first.Entries) {
		t.Error("a new version of a service with the same rules copies the policy")
	}
	v = shop()
	v.Endpoints = nil
	n := memo.Update(v, spec.ChangedEndpoints, nil).Networks[0]
	if o := Between(n, first); !shared(n.Lists, first.Lists) || len(o.Del) != 3 || len(Between(Network{Entries: n.Entries}, n).DelLists) != 3 {
		t.Errorf("without the other nodes' tasks, the lists are shared: %t, and %v are deleted", shared(n.Lists, first.Lists), o.Del)
	}
}
