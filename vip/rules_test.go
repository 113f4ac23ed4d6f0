package vip_test

import (
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/reconcile"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
	"github.com/shoalnet/shoal/vip"
)

func ips(texts ...string) (out []netip.Addr) {
	for _, s := range texts {
		out = append(out, ip(s))
	}
	return out
}

// twoServices has web, with a replica on each of three nodes, and db, on both networks.
func twoServices() *spec.View {
	return &spec.View{Self: "n1", Instance: "i", Complete: true, Networks: []spec.Network{netA, netB},
		Peers:  []spec.Peer{{ID: "n1"}, {ID: "n2"}, {ID: "n3"}},
		Labels: spec.NodeLabels{power: {"n1": "6", "n2": "4", "n3": "0"}, zone: {"n1": "a", "n2": "a"}},
		Services: []spec.Service{
			svc("a-web", spec.EndpointModeVIP, spec.VIPs{Network: "aaa", Addrs: ips("10.0.1.2")}),
			svc("b-db", spec.EndpointModeVIP, spec.VIPs{Network: "aaa", Addrs: ips("10.0.1.3")}, spec.VIPs{Network: "bbb", Addrs: ips("10.0.2.3")})},
		Endpoints: []spec.Endpoint{
			ep("t1", "a-web", "aaa", "n1", spec.EndpointActive, "10.0.1.11"),
			ep("t2", "a-web", "aaa", "n2", spec.EndpointActive, "10.0.1.12"),
			ep("t3", "a-web", "aaa", "n3", spec.EndpointActive, "10.0.1.13"),
			ep("t4", "b-db", "aaa", "n2", spec.EndpointActive, "10.0.1.14"),
			ep("t4", "b-db", "bbb", "n2", spec.EndpointActive, "10.0.2.14")}}
}

func fieldsOf(s vip.State) string {
	lines := []string{fmt.Sprint("complete ", s.Complete)}
	for _, n := range s.Networks {
		lines = append(lines, goldentest.Fields(vip.Network{ID: n.ID, Name: n.Name, Namespace: n.Namespace, Subnets: n.Subnets, Gateways: n.Gateways}),
			fmt.Sprint(n.Name, " locals ", n.Locals), fmt.Sprint(n.Name, " claimed ", n.Claimed), fmt.Sprint(n.Name, " orphans ", n.Orphans),
			fmt.Sprint(n.Name, " routed ", n.Routed))
		for _, server := range n.Servers {
			backends := server.Backends
			server.Backends = nil
			lines = append(lines, fmt.Sprint(goldentest.Fields(server), backends))
		}
	}
	return strings.Join(lines, "\n")
}

func TestDesiredRules(t *testing.T) {
	golden := goldentest.Open(t)
	base := fieldsOf(vip.Desired(twoServices()))
	golden.Check("two services", base)
	rule := func(name string, change func(v *spec.View, web *spec.Service)) {
		v := twoServices()
		change(v, &v.Services[0])
		golden.Check(name, goldentest.Delta(base, fieldsOf(vip.Desired(v))))
	}
	rule("an incomplete View gives an incomplete State", func(v *spec.View, _ *spec.Service) { v.Complete = false })
	rule("networks are sorted by ID", func(v *spec.View, _ *spec.Service) { slices.Reverse(v.Networks) })
	rule("this node's replicas count even if gossip calls it dead", func(v *spec.View, _ *spec.Service) { v.Peers[0].Liveness = spec.PeerDead })
	rule("a replica on an unknown node drains", func(v *spec.View, _ *spec.Service) { v.Peers = v.Peers[:2] })
	rule("an idle replica is local, and no backend", func(v *spec.View, _ *spec.Service) { v.Endpoints[0].State = spec.EndpointIdle })
	rule("a starting replica only claims its address", func(v *spec.View, _ *spec.Service) { v.Endpoints[0].State = spec.EndpointStarting })
	rule("a removed service leaves orphans, but none on a dead node", func(v *spec.View, _ *spec.Service) {
		v.Services, v.Peers[2].Liveness = v.Services[1:], spec.PeerDead
	})
	rule("of two records of an address the more willing counts", func(v *spec.View, _ *spec.Service) {
		v.Endpoints = append(v.Endpoints, ep("t0", "a-web", "aaa", "n2", spec.EndpointDraining, "10.0.1.12"),
			ep("t9", "a-web", "aaa", "n2", spec.EndpointDraining, "10.0.1.13"))
		v.Sort()
	})
	rule("of two equal records the first has the weight", func(v *spec.View, web *spec.Service) {
		web.Spec.Balance.Weight = power
		v.Endpoints = append(v.Endpoints, ep("t9", "a-web", "aaa", "n3", spec.EndpointActive, "10.0.1.12"))
	})
	rule("a wrong address hides no later one", func(v *spec.View, web *spec.Service) {
		v.Endpoints[1].Addrs = ips("10.9.9.9", "10.0.1.1", "10.0.1.3", "10.0.1.12")
		web.VIPs[0].Addrs = ips("10.9.9.9", "10.0.1.1", "10.0.1.2", "10.0.1.2")
	})
	rule("each address of an endpoint that is no backend is claimed, and orphaned", func(v *spec.View, _ *spec.Service) {
		v.Endpoints = append(v.Endpoints, ep("t8", "", "aaa", "n2", spec.EndpointActive, "10.0.1.18", "fd00:1::18"),
			ep("t9", "gone", "aaa", "n2", spec.EndpointActive, "10.0.1.19", "fd00:1::19"))
	})
	rule("a service in mode dnsrr holds no address, and hides no later service", func(v *spec.View, web *spec.Service) {
		web.Spec.EndpointMode, web.VIPs[0].Addrs = spec.EndpointModeDNSRR, ips("10.0.1.3", "10.0.1.14")
	})
	rule("if all replicas drain, none takes connections", func(v *spec.View, _ *spec.Service) { v.Endpoints[3].State = spec.EndpointDraining })
	rule("an endpoint of another network is no backend", func(v *spec.View, _ *spec.Service) { v.Endpoints[4].Addrs = ips("10.0.2.14", "10.0.1.99") })
	rule("round robin is the default policy", func(_ *spec.View, web *spec.Service) { web.Spec.Balance.Mode = spec.BalanceTurn })
	rule("mode and affinity are the policy", func(_ *spec.View, web *spec.Service) {
		web.Spec.Balance = spec.Balance{Mode: spec.BalanceHash, Affinity: time.Minute}
	})
	rule("routes have backends on the network that they enter by", func(v *spec.View, web *spec.Service) {
		web.Ingress, web.Spec.Routes = "aaa", []spec.Route{{Host: "a.test"}}
		v.Services[1].Ingress, v.Services[1].Spec.Routes = "aaa", web.Spec.Routes
	})
	rule("a service without routes has no routed backends", func(_ *spec.View, web *spec.Service) { web.Ingress = "aaa" })
	rule("routes use IPv6 where a network has no IPv4, also without a VIP", func(v *spec.View, web *spec.Service) {
		v.Networks[1].Subnets, v.Networks[1].Gateways, v.Endpoints[4].Addrs = netA.Subnets[1:], netA.Gateways[1:], ips("fd00:1::14")
		db := &v.Services[1]
		db.Ingress, db.Spec.Routes, db.Spec.EndpointMode = "bbb", []spec.Route{{Host: "a.test"}}, spec.EndpointModeDNSRR
	})
	rule("weights are as small as their ratio allows", func(_ *spec.View, web *spec.Service) { web.Spec.Balance.Weight = power })
	rule("if all weights are 0, all replicas take connections", func(v *spec.View, web *spec.Service) {
		web.Spec.Balance.Weight, v.Labels[power] = power, map[string]string{"n1": "0", "n2": "0", "n3": "0"}
	})
}

// TestClientsOfAPlace: who counts as a client decides whether this node's replica, one of three, can carry this node's
// clients. It can if they are at most two thirds of all.
func TestClientsOfAPlace(t *testing.T) {
	const near, all = "[1 0 0]", "[1 1 1]"
	port := func(v *spec.View, network, mode string) {
		v.Services[0].Ingress, v.Services[0].Ports = network, []spec.Port{{Mode: mode}}
	}
	for _, c := range []struct {
		name   string
		here   int // clients on this node; another node has one
		change func(v *spec.View)
		want   string
	}{
		{"two thirds", 2, func(*spec.View) {}, near},
		{"three quarters", 3, func(*spec.View) {}, all},
		{"a draining task is no client", 2, func(v *spec.View) { v.Endpoints[3].State = spec.EndpointDraining }, all},
		{"a published port adds each node", 5, func(v *spec.View) { port(v, "aaa", spec.PortIngress) }, near},
		{"this node is one of those", 6, func(v *spec.View) { port(v, "aaa", spec.PortIngress) }, all},
		{"also if it is suspected", 6, func(v *spec.View) { port(v, "aaa", spec.PortIngress); v.Peers[0].Liveness = spec.PeerSuspect }, all},
		{"a dead node isn't", 6, func(v *spec.View) {
			port(v, "aaa", spec.PortIngress)
			v.Peers = append(v.Peers, spec.Peer{ID: "n4", Liveness: spec.PeerDead})
		}, all},
		{"a node that isn't a peer is", 6, func(v *spec.View) { port(v, "aaa", spec.PortIngress); v.Entries = []string{"n4"} }, near},
		{"a route adds each node", 3, func(v *spec.View) { v.Services[0].Ingress, v.Services[0].Spec.Routes = "aaa", []spec.Route{{}} }, near},
		{"a port in mode local adds none", 3, func(v *spec.View) { port(v, "aaa", spec.PortLocal) }, all},
		{"a port on another network adds none", 3, func(v *spec.View) { port(v, "bbb", spec.PortIngress) }, all},
		{"a node without the label has no such place", 0, func(v *spec.View) {
			v.Labels[zone] = map[string]string{"n3": "b"}
			v.Services[0].Spec.Balance.Prefer = []string{zone, spec.PreferNode}
		}, near},
	} {
		v := twoServices()
		v.Services[0].Spec.Balance.Prefer = []string{spec.PreferNode}
		for i := range c.here {
			v.Endpoints = append(v.Endpoints, ep(fmt.Sprint("u", i), "", "aaa", "n1", spec.EndpointIdle, fmt.Sprint("10.0.1.", 50+i)))
		}
		if c.change(v); weightsOf(v) != c.want {
			t.Errorf("%s: weights %s, want %s", c.name, weightsOf(v), c.want)
		}
	}
}

// TestLargeWeightsAreRounded: a server has 1,024 slots, and each backend keeps one.
func TestLargeWeightsAreRounded(t *testing.T) {
	for small, want := range map[int]string{
		24: "[100 100 100 100 100 100 100 100 100 100 1 1",
		25: "[99 99 99 99 99 99 99 99 99 99 1 1",
		99: "[92 92 92 92 92 92 92 92 92 92 1 1",
	} {
		v := twoServices()
		v.Services[0].Spec.Balance.Weight, v.Labels[power], v.Endpoints = power, map[string]string{"n1": "100"}, nil
		for i := range 10 + small {
			node := map[bool]string{true: "n1", false: "n2"}[i < 10]
			v.Endpoints = append(v.Endpoints, ep(fmt.Sprint(i), "a-web", "aaa", node, spec.EndpointActive, fmt.Sprint("10.0.1.", 10+i)))
		}
		if got := weightsOf(v); !strings.HasPrefix(got, want) {
			t.Errorf("10 backends of weight 100 and %d of weight 1 get %s, want %s …]", small, got, want)
		}
	}
}

func TestDiffRules(t *testing.T) {
	golden := goldentest.Open(t)
	// Each rule changes the first network of twoServices: as it is wanted, and as a kernel has it.
	rule := func(name string, complete bool, change func(want, have *vip.Network)) {
		want, have := vip.Desired(twoServices()), vip.Desired(twoServices())
		for _, n := range have.Networks {
			for i := range n.Servers {
				n.Servers[i].Open = true
			}
		}
		want.Complete = complete
		change(&want.Networks[0], &have.Networks[0])
		ops, _ := vip.Target{}.Diff(want, have, time.Time{})
		var b strings.Builder
		for _, op := range ops {
			fmt.Fprintf(&b, "%s\n  of %s", op, op.(reconcile.Owned).Owner())
			switch o := op.(type) {
			case vip.SetServer:
				fmt.Fprintf(&b, ", mark %#x, had %s, removes %v, carries %d", o.Want.Mark, o.Have.VIP, o.Removed(), len(o.Network.Servers))
			case vip.DelServer:
				fmt.Fprintf(&b, ", had %v", o.Have.Backends)
			}
			b.WriteString("\n")
		}
		golden.Check(name, b.String())
	}
	rule("nothing is done to what is as wanted", true, func(_, _ *vip.Network) {})
	ops, _ := vip.Diff(vip.Desired(twoServices()), vip.State{}, time.Time{})
	golden.Check("each network gets its operation", fmt.Sprint(ops))
	rule("an absent namespace takes one operation", true, func(_, have *vip.Network) { have.Absent = true })
	rule("so does one that wasn't observed", true, func(_, have *vip.Network) { have.ID = "a" })
	rule("a fresh namespace is built at once", true, func(_, have *vip.Network) { have.Fault, have.Servers = "no table", nil })
	rule("a fault of the table leaves the servers alone", true, func(_, have *vip.Network) { have.Fault = "no chain" })
	rule("the hairpin follows the local tasks", true, func(want, _ *vip.Network) { want.Locals = nil })
	rule("missing servers are added", true, func(_, have *vip.Network) { have.Servers = nil })
	rule("a faulty server is mended", true, func(_, have *vip.Network) { have.Servers[0].Fault = "no address" })
	rule("a stale server is mended", true, func(_, have *vip.Network) { have.Servers[0].Stale = true })
	rule("a server that refuses is opened", true, func(_, have *vip.Network) { have.Servers[0].Open = false })
	rule("a server gets its policy", true, func(want, _ *vip.Network) {
		want.Servers[0].Policy, want.Servers[1].Policy = vip.Policy{Mode: "hash", Affinity: time.Hour}, vip.Policy{Affinity: time.Second}
	})
	rule("the policy of a server that refuses doesn't matter", true, func(want, have *vip.Network) {
		want.Servers[1].Backends[0].Weight, have.Servers[1].Backends[0].Weight = 0, 0
		have.Servers[1].Open, have.Servers[1].Policy = false, vip.Unknown
	})
	rule("backends leave, drain and get weights", true, func(want, _ *vip.Network) {
		want.Servers[0].Backends, want.Servers[1].Backends = []vip.Backend{{Addr: ip("10.0.1.11")}, {Addr: ip("10.0.1.12"), Weight: 3}}, nil
	})
	rule("long lists are cut", true, func(want, _ *vip.Network) {
		for i := range 17 {
			a := ip(fmt.Sprint("10.0.1.", 20+i))
			want.Locals, want.Servers[1].Backends = append(want.Locals, a), append(want.Servers[1].Backends, vip.Backend{Addr: a, Weight: 1})
		}
	})
	rule("a server is removed last", true, func(want, have *vip.Network) { want.Servers, have.Servers[1].Stale = want.Servers[1:], true })
	rule("but first if a task has its address", true, func(want, have *vip.Network) {
		want.Servers, want.Claimed, have.Servers[1].Stale = want.Servers[1:], ips("10.0.1.2"), true
	})
	rule("a removed service's server drains to its orphans", true, func(want, have *vip.Network) {
		want.Servers, want.Orphans, have.Servers[0].Policy = want.Servers[1:], ips("10.0.1.12"), vip.Policy{Mode: "hash"}
	})
	rule("and then rests", true, func(want, have *vip.Network) {
		want.Servers, want.Orphans = want.Servers[:1], ips("10.0.1.14")
		have.Servers[1].Open, have.Servers[1].Backends[0].Weight = false, 0
	})
	rule("a server outside of the subnets goes in spite of orphans", true, func(want, have *vip.Network) {
		want.Servers, want.Orphans, have.Servers[1].VIP = want.Servers[:1], ips("10.0.1.14"), ip("10.7.0.1")
	})
	rule("an incomplete View removes nothing", false, func(want, _ *vip.Network) {
		want.Locals, want.Servers = nil, want.Servers[:1]
		want.Servers[0].Backends = want.Servers[0].Backends[2:]
	})
	rule("an incomplete View adds to what is there", false, func(want, _ *vip.Network) {
		want.Locals, want.Servers[1].Backends = ips("10.0.1.20"), []vip.Backend{{Addr: ip("10.0.1.20"), Weight: 1}}
	})
	rule("an incomplete View removes a backend that is a VIP, or was", false, func(want, have *vip.Network) {
		want.Servers = []vip.Server{want.Servers[0], {VIP: ip("10.0.1.12"), Name: "new"}}
		have.Servers[1].VIP = ip("10.0.1.13")
	})
}

func TestAddressesOfANetwork(t *testing.T) {
	n := vip.Desired(twoServices()).Networks[0]
	for addr, want := range map[string]bool{"10.0.1.2": true, "fd00:1::2": true, "10.0.1.1": false, "10.0.2.2": false} {
		if n.Contains(ip(addr)) != want {
			t.Errorf("%s can be a VIP or a backend: %t", addr, !want)
		}
	}
	for mark, want := range map[uint32]string{0x10000002: "10.0.1.2", 0x11030201: "fd00:1::3:201",
		0x10000102: "", 0x12000002: "", 0x20000002: ""} {
		if a, ok := n.VIPOf(mark); ok != (want != "") || ok && a != ip(want) {
			t.Errorf("mark %#x is that of %s (%t), want %q", mark, a, ok, want)
		}
	}
	s := vip.Server{Backends: []vip.Backend{{Addr: ip("10.0.1.11")}, {Addr: ip("10.0.1.12"), Weight: 1}}}
	if got := fmt.Sprint(s.Takes(), s.Drains()); got != "[10.0.1.12] [10.0.1.11]" {
		t.Errorf("those that take and that drain: %s", got)
	}
	if err := vip.NamespaceError(n, fs.ErrNotExist); !errors.Is(err, vip.ErrNoNamespace) {
		t.Errorf("a missing namespace gives %v", err)
	}
	if err := vip.NamespaceError(n, fs.ErrPermission); !errors.Is(err, fs.ErrPermission) {
		t.Errorf("another error becomes %v", err)
	}
}
