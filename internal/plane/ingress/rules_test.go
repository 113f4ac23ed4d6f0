package ingress_test

import (
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/spec"
)

const appID, dbID = "app222222222", "db2222222222"

var ip = netip.MustParseAddr

func ips(list string) (out []netip.Addr) { return ingress.Addrs(list) }

func subnets(list string) []netip.Prefix { return ingress.Table{Subnets: list}.Prefixes() }

func tcp(published uint16, mode string) spec.Port {
	return spec.Port{Published: published, Target: 80, Protocol: spec.TCP, Mode: mode}
}

// change changes a View, its service and its task.
type change func(v *spec.View, s *spec.Service, b *spec.Sandbox)

// with returns a View of three nodes and two networks, after some changes. Its service has a published port, and a
// replica here.
func with(changes ...change) *spec.View {
	v := &spec.View{Self: "n1", Instance: "i", Complete: true, Underlay: spec.Underlay{Addr: ip("192.0.2.1"), VXLANPort: 4789},
		Networks: []spec.Network{
			{ID: appID, Name: "app", Driver: spec.DriverOverlay, VNI: 4096, Subnets: subnets("10.0.1.0/24"), Gateways: ips("10.0.1.1")},
			{ID: dbID, Name: "db", Driver: spec.DriverOverlay, VNI: 4097, Subnets: subnets("10.0.2.0/24"), Gateways: ips("10.0.2.1")}},
		Services: []spec.Service{{ID: "svc", Spec: spec.ServiceSpec{Name: "web"}, Ingress: appID, Ports: []spec.Port{tcp(8080, spec.PortIngress)},
			VIPs: []spec.VIPs{{Network: appID, Addrs: ips("10.0.1.2")}, {Network: dbID, Addrs: ips("10.0.2.2")}}}},
		Sandboxes: []spec.Sandbox{{Task: "web222222222", Name: "web.1", Netns: "web",
			Attachments: []spec.Attachment{{Network: appID, Addrs: ips("10.0.1.10")}, {Network: dbID, Addrs: ips("10.0.2.10")}}}},
		Endpoints: []spec.Endpoint{{Task: "web222222222", Service: "svc", Network: appID, Node: "n1", State: spec.EndpointActive, Addrs: ips("10.0.1.10")}}}
	for i := 1; i <= 3; i++ {
		v.Peers = append(v.Peers, spec.Peer{ID: fmt.Sprint("n", i), Number: i, Addr: ip(fmt.Sprint("192.0.2.", i))})
	}
	for _, c := range changes {
		c(v, &v.Services[0], &v.Sandboxes[0])
	}
	return v
}

func dual(v *spec.View, s *spec.Service, b *spec.Sandbox) {
	v.Networks[0].Subnets, v.Networks[0].Gateways = subnets("10.0.1.0/24 fd00:1::/64"), ips("10.0.1.1 fd00:1::1")
	s.VIPs[0].Addrs, b.Attachments[0].Addrs = ips("10.0.1.2 fd00:1::2"), ips("10.0.1.10 fd00:1::10")
	v.Endpoints[0].Addrs = b.Attachments[0].Addrs
}

func ports(list ...spec.Port) change {
	return func(_ *spec.View, s *spec.Service, _ *spec.Sandbox) { s.Ports = list }
}

func view(f func(*spec.View)) change {
	return func(v *spec.View, _ *spec.Service, _ *spec.Sandbox) { f(v) }
}

func service(f func(*spec.Service)) change {
	return func(_ *spec.View, s *spec.Service, _ *spec.Sandbox) { f(s) }
}

func task(f func(*spec.Sandbox)) change {
	return func(_ *spec.View, _ *spec.Service, b *spec.Sandbox) { f(b) }
}

// public adds a floating address with its holder and its former holders.
func public(addrs string, holder string, former ...string) change {
	return view(func(v *spec.View) {
		v.Addresses = []spec.Address{{ID: "a1", Name: "public", Addrs: ips(addrs)}}
		v.Holders, v.Former = map[string]string{"a1": holder}, map[string][]string{"a1": former}
	})
}

func at(p spec.Port, addr string) spec.Port {
	if p.Addr, _ = netip.ParseAddr(addr); !p.Addr.IsValid() {
		p.Floating = addr
	}
	return p
}

var shortNames = strings.NewReplacer("i-net-app-app222", "app", "i-net-db-db2222", "db", "222222222", "", "Netns:", "")

// fieldsOf returns the desired State with all fields of its objects and with their owners, in the order of making.
func fieldsOf(v *spec.View) string {
	s := ingress.Desired(v)
	lines := []string{fmt.Sprint("complete ", s.Complete), "ways " + goldentest.Fields(s.Ways)}
	for _, w := range s.Ways {
		if tasks := s.Tasks(w.Netns); tasks != nil {
			lines = append(lines, fmt.Sprint("tasks on ", w.Network, " ", tasks))
		}
	}
	ops, _ := ingress.Target{}.Diff(s, ingress.State{}, time.Time{})
	for _, op := range ops {
		o := op.(ingress.Op)
		line := goldentest.Fields(o.Target) + " of " + strings.TrimSpace(fmt.Sprint(o.Owner(), " ", o.Owner().ID))
		if p, ok := o.Target.(ingress.Port); ok && s.Lent(p) {
			line += ", lent"
		} else if ok && s.Keeps(p, netip.MustParseAddrPort("10.0.2.2:80")) {
			line += ", keeps its connections to db"
		}
		lines = append(lines, line)
	}
	return shortNames.Replace(strings.Join(lines, "\n"))
}

// rules returns a function that checks what changes do to the desired State, after some first changes.
func rules(golden *goldentest.File, first ...change) func(name string, changes ...change) {
	base := fieldsOf(with(first...))
	return func(name string, changes ...change) {
		golden.Check(name, goldentest.Delta(base, fieldsOf(with(slices.Concat(first, changes)...))))
	}
}

func TestRulesOfPorts(t *testing.T) {
	golden := goldentest.Open(t)
	golden.Check("a published port", fieldsOf(with()))
	golden.Check("a node without a number asks for nothing", fieldsOf(with(view(func(v *spec.View) { v.Peers[0].Number = 0 }))))
	golden.Check("nor does one with too high a number", fieldsOf(with(view(func(v *spec.View) { v.Peers[0].Number = spec.MaxNodes + 1 }))))
	rule, usual := rules(golden), tcp(8080, spec.PortIngress)
	rule("the highest number is valid", view(func(v *spec.View) { v.Peers[0].Number, v.Peers[1].Number = spec.MaxNodes, spec.MaxNodes }))
	rule("replies go only to nodes with valid numbers", view(func(v *spec.View) { v.Peers[1].Number, v.Peers[2].Number = 0, spec.MaxNodes+1 }))
	rule("an incomplete View gives an incomplete State", view(func(v *spec.View) { v.Complete = false }))
	rule("networks without egress link are skipped, and the others sorted", view(func(v *spec.View) {
		v.Networks = []spec.Network{{ID: "bare"}, v.Networks[1], v.Networks[0]}
	}))
	rule("IPv6 has its own tables", dual)
	rules(golden, dual)("a port at an address has only its IP version", ports(at(usual, "2001:db8::1")))
	rule("an invalid port hides no later one", ports(tcp(0, spec.PortIngress), spec.Port{Published: 1, Mode: spec.PortIngress}, at(usual, "no-such"), usual))
	rule("nor does a port that is there twice", ports(usual, usual, tcp(8081, spec.PortIngress)))
	rule("the first VIP in the subnet counts", service(func(s *spec.Service) { s.VIPs[0].Addrs = ips("10.9.0.2 10.0.1.2 10.0.1.3") }))
	rules(golden, ports(tcp(81, spec.PortLocal)))("a service without VIP has only its local ports", func(_ *spec.View, s *spec.Service, _ *spec.Sandbox) {
		s.VIPs, s.Ports = nil, []spec.Port{usual, s.Ports[0]}
	})
	both := service(func(s *spec.Service) { s.MoreIngress = []string{"no-such", dbID} })
	rule("a further network gets all but the host's rule", both)
	rule("another service can't take the port", view(func(v *spec.View) {
		v.Services = append(v.Services, spec.Service{ID: "two", Ingress: dbID, Ports: v.Services[0].Ports, VIPs: v.Services[0].VIPs[1:]})
	}))
	other := usual
	other.Target = 81
	rule("nor can a second target", ports(usual, other))
	rule("tasks' source ports avoid high ports", ports(usual, tcp(40000, spec.PortIngress), tcp(20000, spec.PortIngress), tcp(40001, spec.PortLocal),
		at(tcp(50000, spec.PortIngress), "127.0.0.1"), spec.Port{Published: 20000, Target: 80, Protocol: spec.SCTP, Mode: spec.PortIngress}))
	rules(golden, dual)("in each IP version", ports(tcp(65535, spec.PortIngress)))

	route := service(func(s *spec.Service) { s.Ports, s.Spec.Routes = nil, []spec.Route{{Host: "a.test"}} })
	rules(golden, ports())("a route prepares its networks for replies", route, both)
	rules(golden, ports(), dual)("by IPv4 where there is any", route)
	rules(golden, ports(), dual)("and else by IPv6", route, view(func(v *spec.View) { v.Networks[0].Subnets = subnets("fd00:1::/64") }))
	rules(golden, dual, ports(tcp(443, spec.PortIngress)), public("203.0.113.1 2001:db8::1", "n1"))("the proxy keeps its published ports at a route's address",
		service(func(s *spec.Service) { s.Spec.Routes = []spec.Route{{Host: "a.test", Options: "address=public"}} }))
	rules(golden, ports(tcp(80, spec.PortIngress)), public("203.0.113.1 2001:db8::1", "n1"), func(v *spec.View, s *spec.Service, b *spec.Sandbox) {
		dual(v, s, b)
		s.VIPs[0].Addrs = ips("fd00:1::2")
	})("of the IP versions that they have", service(func(s *spec.Service) { s.Spec.Routes = []spec.Route{{Host: "a.test", Options: "address=public"}} }))
}

func TestRulesOfLocalPorts(t *testing.T) {
	golden := goldentest.Open(t)
	local := ports(tcp(81, spec.PortLocal))
	rules(golden, ports(), dual)("a port in mode local has a balancer", local)
	rule := rules(golden, local)
	replica := func(task, service, network string, state spec.EndpointState, addrs string) change {
		return view(func(v *spec.View) {
			v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: task, Service: service, Network: network, Node: "n1", State: state, Addrs: ips(addrs)})
			v.Sort()
		})
	}
	drains := view(func(v *spec.View) { v.Endpoints[0].State = spec.EndpointDraining })
	stops := task(func(b *spec.Sandbox) { b.Stopping = true })
	rule("only the service's valid addresses on the network count", replica("a", "other", appID, spec.EndpointActive, "10.0.1.20"),
		replica("b", "svc", dbID, spec.EndpointActive, "10.0.1.21"), replica("c", "svc", appID, spec.EndpointActive, "10.0.1.1 10.9.0.1 10.0.1.22"))
	rule("of two records of an address the active one counts", replica("a", "svc", appID, spec.EndpointDraining, "10.0.1.10"),
		replica("z", "svc", appID, spec.EndpointDraining, "10.0.1.10"))
	rule("the last replica takes connections while it stops", drains, stops, replica("z", "svc", appID, spec.EndpointDraining, "10.0.1.11"))
	rule("but not beside an active one", drains, stops, replica("z", "svc", appID, spec.EndpointActive, "10.0.1.11"))
	rule("nor if it only drains", drains)
	rule("nor for that address on another network", drains, stops, task(func(b *spec.Sandbox) { b.Attachments[0].Network = "other" }))
	rule("one port at two addresses has two balancers, and their numbers wrap", ports(at(tcp(1, spec.PortLocal), "192.0.2.1"), at(tcp(1, spec.PortLocal), "192.0.2.9")))

	host := task(func(b *spec.Sandbox) { b.Ports = []spec.Port{tcp(0, spec.PortHost), tcp(82, spec.PortHost)} })
	rules(golden, ports())("a task's port leads to its first network", host)
	rule = rules(golden, ports(), host)
	rule("it drains with the task", drains)
	rule("but not while the task stops", drains, stops)
	rule("nor with another task or network", replica("z", "svc", appID, spec.EndpointDraining, "10.0.1.11"),
		replica("web222222222", "svc", dbID, spec.EndpointDraining, "10.0.2.10"))
	rule("gateways and foreign addresses are skipped", task(func(b *spec.Sandbox) { b.Attachments[0].Addrs = ips("10.0.1.1 10.9.0.1 10.0.1.10") }))
	rule("it stays on a network that the task is leaving", task(func(b *spec.Sandbox) { b.Attachments[0].Leaving, b.Yielded = 2, 1 }))
	yielded := task(func(b *spec.Sandbox) { b.Attachments[0].Leaving, b.Yielded = 2, 2 })
	rule("until that has yielded", yielded)
	rule("to one that is there", yielded, task(func(b *spec.Sandbox) { b.Attachments = b.Attachments[:1] }))
	foreign := task(func(b *spec.Sandbox) { b.Foreign, b.Ports[1].Addr = true, ip("192.0.2.1") })
	rule("another program's container has its port lent", foreign)
	rules(golden, ports(at(tcp(82, spec.PortIngress), "192.0.2.1")))("unless a service has it", host, foreign)
}

func TestRulesOfFloatingAddresses(t *testing.T) {
	golden := goldentest.Open(t)
	const addr = "203.0.113.1"
	rules(golden)("the holder serves an address, and the next node is its witness", public(addr, "n1"))
	rules(golden, view(func(v *spec.View) { v.Networks = nil }))("a node without networks does nothing", public(addr, "n1"))
	rule := rules(golden, public(addr, "n1"))
	rule("an address may have both IP versions", public(addr+" 2001:db8::1", "n1"))
	rule("other nodes point at the holder", public(addr, "n3"))
	rule("the holder hands unknown connections to the former holder", public(addr, "n1", "n1", "n9", "n3", "n2"))
	rule("a former holder stands between the holder and the one before", public(addr, "n2", "n1", "n3"))
	rule("a node outside of the chain hands nothing on", public(addr, "n2", "n3"))
	rule("without a holder, nobody keeps connections", public(addr, "", "n2"))
	rule("without any holder, packets are reset", public(addr, ""))
	rule("a dead node holds nothing", public(addr, "n3"), view(func(v *spec.View) { v.Peers[2].Liveness = spec.PeerDead }))
	rule("with a routing daemon, all living nodes keep connections", public(addr, "n2"), view(func(v *spec.View) {
		v.Addresses[0].Announce, v.Peers[2].Liveness = spec.AnnounceRoute, spec.PeerDead
	}))
	rule("a witness answers if any node does", view(func(v *spec.View) { v.Peers[1].Liveness = spec.PeerSuspect }))
	rule("the witness has the next higher number", view(func(v *spec.View) { v.Peers[0].Number, v.Peers[1].Number = 2, 1 }))
	rule("among many, too", view(func(v *spec.View) {
		for n := 10; n < 60; n++ {
			v.Peers = append(v.Peers, spec.Peer{ID: fmt.Sprint("p", n), Number: n, Addr: ip("192.0.2.9")})
		}
	}), ports())
	rule("a dead node is no witness", view(func(v *spec.View) { v.Peers[1].Liveness, v.Peers[2].Liveness = spec.PeerDead, spec.PeerDead }))
	rule("after the highest number comes the lowest", view(func(v *spec.View) { v.Peers[0].Number = 4 }))
	for _, c := range []struct {
		name   string
		change func(*spec.Peer)
	}{
		{"another IP version", func(p *spec.Peer) { p.Addr = ip("2001:db8::2") }},
		{"no number", func(p *spec.Peer) { p.Number = 0 }},
	} {
		rule("a node with "+c.name+" has no relay", public(addr, "n1", "n2"), view(func(v *spec.View) { c.change(&v.Peers[1]) }))
	}
	rule("nor has this node without an address", view(func(v *spec.View) { v.Underlay.Addr = netip.Addr{} }))
	encrypted := view(func(v *spec.View) { v.Encryption.Use, v.Peers[2].Keys[1].Generation = 1, 1 })
	rule("or without WireGuard in a cluster with keys", encrypted)
	rule("an encrypted relay leads to the nodes with keys", encrypted, view(func(v *spec.View) { v.Underlay.EncryptionPort = 7947 }))
	rule("a port at the address is lent", ports(at(tcp(8080, spec.PortIngress), "public")))
	rules(golden, dual, public(addr+" 2001:db8::1", "n1"))("outgoing connections avoid the published ports of their IP version",
		ports(at(tcp(40000, spec.PortIngress), "192.0.2.1"), at(tcp(50000, spec.PortIngress), "2001:db8::7")))
	rule("only tasks on networks with an egress link are listed", view(func(v *spec.View) { v.Networks[1].Internal = true }))
}

func TestRulesOfEgress(t *testing.T) {
	golden := goldentest.Open(t)
	const addr = "203.0.113.1"
	egress := func(_ *spec.View, s *spec.Service, b *spec.Sandbox) { s.Spec.Egress, b.Egress = "public", "public" }
	rules(golden, ports(), public(addr, "n1"))("a task is bound on each of its networks, and refused where its service has no exit", egress)
	one := task(func(b *spec.Sandbox) { b.Attachments = b.Attachments[:1] })
	rule := rules(golden, ports(), one, public(addr, "n1"), egress)
	rule("its connections leave by the holder", public(addr, "n2", "n1", "n3"))
	rule("and are refused without one", public(addr, "", "n2"))
	bridge := view(func(v *spec.View) { v.Networks[0].Driver = spec.DriverBridge })
	rule("a bridge can use this node's address", bridge)
	rule("but no other node's", bridge, public(addr, "n2"))
	rule("an address of IPv6 needs a network with IPv6", public("2001:db8::1 "+addr, "n1"))
	rules(golden, ports(), one, dual, public(addr+" 2001:db8::1", "n1"), view(func(v *spec.View) { v.Peers[2].Addr = netip.Addr{} }))("each IP version has its exit",
		egress, view(func(v *spec.View) {
			v.Agents = []netip.AddrPort{netip.MustParseAddrPort("[2001:db8::9]:1"), netip.MustParseAddrPort("0.0.0.0:1"), {}}
		}))
	rule("nodes of another IP version are no direct ways", view(func(v *spec.View) { v.Agents = []netip.AddrPort{netip.MustParseAddrPort("[2001:db8::9]:1")} }))
	rule("a node without a task still has the exit", task(func(b *spec.Sandbox) { b.Egress = "" }))
	rule("other tasks, networks and addresses aren't bound", view(func(v *spec.View) {
		b := &v.Sandboxes[0]
		b.Attachments = []spec.Attachment{{Network: "no-such", Addrs: ips("10.0.1.11")}, {Network: appID, Addrs: ips("10.0.1.10 10.9.0.1")}}
		v.Sandboxes = []spec.Sandbox{{Task: "a", Netns: "free", Attachments: b.Attachments}, *b}
		v.Services[0].MoreIngress = []string{"no-such"}
	}))
}

func TestDiffersSeesEachChangeThatMatters(t *testing.T) {
	none := view(func(*spec.View) {})
	host := task(func(b *spec.Sandbox) { b.Ports = []spec.Port{tcp(82, spec.PortHost)} })
	drains := view(func(v *spec.View) {
		v.Roster = spec.NewRoster([]spec.Endpoint{{Node: "n1", State: spec.EndpointDraining}})
	})
	for _, c := range []struct {
		name        string
		first, then change
		changed     spec.Change
		want        bool
	}{
		{"this node", none, none, spec.ChangedSelf, true},
		{"the nodes", none, none, spec.ChangedPeers, true},
		{"the networks", none, none, spec.ChangedNetworks, true},
		{"a service with ports", none, view(func(v *spec.View) { v.Catalog = nil }), spec.ChangedServices, true},
		{"tasks, without local ports", none, drains, spec.ChangedSandboxes, false},
		{"tasks, with a floating address", public("203.0.113.1", "n1"), none, spec.ChangedSandboxes, true},
		{"tasks, with an egress address", task(func(b *spec.Sandbox) { b.Egress = "public" }), none, spec.ChangedSandboxes, true},
		{"the first task with a port", none, host, spec.ChangedSandboxes, true},
		{"the last task with a port", host, task(func(b *spec.Sandbox) { b.Ports = nil }), spec.ChangedSandboxes, true},
		{"a replica here, with a local port", ports(tcp(81, spec.PortLocal)), drains, spec.ChangedStates, true},
		{"a replica elsewhere, with a local port", ports(tcp(81, spec.PortLocal)), none, spec.ChangedStates, false},
	} {
		was := with(c.first)
		was.Catalog, was.Roster, was.Services, was.Endpoints = was.AllServices(), was.AllEndpoints(), nil, nil
		v := *was
		v.Sandboxes = slices.Clone(v.Sandboxes)
		if c.then(&v, nil, &v.Sandboxes[0]); ingress.Differs(&v, was, c.changed) != c.want {
			t.Errorf("a change of %s may change the State: %t", c.name, !c.want)
		}
	}
}

func TestEachPartMakesADifference(t *testing.T) {
	base := public("203.0.113.1", "n1")
	for name, c := range map[string]change{
		"":         base,
		"Complete": view(func(v *spec.View) { v.Complete = false }),
		"Ways":     view(func(v *spec.View) { v.Networks = append(v.Networks, spec.Network{Subnets: subnets("10.3.0.0/24")}) }),
		"objects":  ports(spec.Port{Published: 8080, Target: 81, Protocol: spec.TCP, Mode: spec.PortIngress}),
		"owners":   service(func(s *spec.Service) { s.Spec.Name = "other" }),
		"tasks":    task(func(b *spec.Sandbox) { b.Netns = "other" }),
	} {
		if same := (ingress.Target{}).Same(ingress.Desired(with(base)), ingress.Desired(with(base, c))); same != (name == "") {
			t.Errorf("with other %q, the States are the same: %t", name, same)
		}
	}
}

func TestHealthIsOfAPortAtAnAddress(t *testing.T) {
	local := tcp(81, spec.PortLocal)
	for _, c := range []struct {
		port              spec.Port
		address, protocol string
		want              bool
	}{
		{local, "", spec.TCP, true}, {local, "", spec.UDP, false}, {local, "public", spec.TCP, true},
		{tcp(82, spec.PortLocal), "", spec.TCP, false}, {tcp(81, spec.PortIngress), "", spec.TCP, false},
		{at(local, "public"), "", spec.TCP, true}, {at(local, "public"), "public", spec.TCP, true},
		{at(local, "other"), "public", spec.TCP, false}, {at(local, "192.0.2.1"), "public", spec.TCP, false},
	} {
		v := with(ports(tcp(1, spec.PortLocal), c.port))
		if c.address == "public" {
			v.Services[0].Ports[0] = at(local, "first")
		}
		if n, ok := ingress.HealthAt(v, c.address, 81, c.protocol); ok != c.want || ok && n != 1 {
			t.Errorf("%s, asked for 81/%s at %q: %d replicas, %t", c.port, c.protocol, c.address, n, ok)
		}
	}
}

func TestDiffRules(t *testing.T) {
	golden := goldentest.Open(t)
	rule := func(name string, v *spec.View, from *spec.View, observed ...ingress.Object) {
		want, have := ingress.Desired(v), ingress.Desired(from)
		for _, o := range observed {
			have.Add(o)
		}
		ops, _ := ingress.Diff(want, have, time.Time{})
		if !want.Equal(ingress.Desired(v)) {
			t.Errorf("%s: Diff has changed the wanted State", name)
		}
		var lines []string
		for _, op := range ops {
			o := op.(ingress.Op)
			line := o.String()
			if o.More != nil {
				line = fmt.Sprintf("%s (%s, up to %s)", line, o.Object(), o.Each()[len(o.More)])
			}
			if o.Have != nil && o.Verb == ingress.Put {
				line += ", which is there"
			}
			lines = append(lines, line)
		}
		if len(lines) > 30 {
			lines = []string{fmt.Sprint(len(lines), " operations")}
		}
		golden.Check(name, shortNames.Replace(strings.Join(lines, "\n")))
	}
	holder := func(at string, v6 bool) ingress.Holder {
		a, _ := netip.ParseAddr(at)
		return ingress.Holder{Published: 8080, Protocol: spec.TCP, At: a, V6: v6, By: "nginx"}
	}
	both, none := with(dual), with(ports())
	incomplete := view(func(v *spec.View) { v.Complete = false })
	rule("nothing is done to what is as wanted", both, both)
	rule("objects go in the reverse order", none, with())
	rule("an incomplete View deletes nothing", with(ports(), incomplete), both)
	rule("a table that is written anew gets its elements again", both, both, ingress.HostTable{Name: "i-ingress", Fault: "no chain"})
	rule("a faulty element is put alone", both, both, ingress.Node{Netns: "i-net-app-app222", Number: 2, Fault: "no rule"})
	rule("a missing table needs only what is missing", with(), with(ports(), service(func(s *spec.Service) { s.Spec.Routes = []spec.Route{{}} })),
		ingress.Private{Addr: ip("10.0.1.2")})
	rule("a port that a program holds is taken back, and refused once for both IP versions", with(dual, incomplete), both, holder("", false), holder("", true))
	rule("a program may hold it only for IPv6", both, both, holder("", true))
	bound, held := with(ports(at(tcp(8080, spec.PortIngress), "192.0.2.1"))), holder("", false)
	held.Addr = ip("192.0.2.1")
	rule("or at the port's only address", bound, bound, held)
	rule("a held port isn't put", with(), none, holder("", false))
	rule("a program keeps its own addresses, and its loopback without a word", both, both,
		holder("192.0.2.1", false), holder("127.0.0.1", false), holder("2001:db8::1", true), holder("192.0.2.9", false))
	rule("a holder of a port that isn't wanted is ignored", none, none, holder("", false), holder("192.0.2.1", false))
	many := func(n int) *spec.View {
		var list []spec.Port
		for i := range uint16(n) {
			list = append(list, spec.Port{Published: 8000 + i, Target: 100 + i, Protocol: spec.TCP, Mode: spec.PortIngress})
		}
		return with(ports(list...))
	}
	rule("16 ports and their entries have an operation each", many(17), many(1))
	rule("more of them share one", many(18), many(1))
}

func TestAdviceForADropRule(t *testing.T) {
	golden := goldentest.Open(t)
	r := ingress.DropRule{Table: "inet filter", Chain: "input", Handle: 7, Port: 4789, Position: 3}
	nodes := ips("192.0.2.2 192.0.2.1 192.0.2.2")
	golden.Check("its place", r.String())
	golden.Check("without a protocol, both are accepted", r.Advice(nodes, false))
	r.Protocol = "udp"
	golden.Check("encrypted packets come from WireGuard", r.Advice(nodes, true))
	r.Outgoing, r.FromPort, r.Tool, r.Table, r.Chain = true, true, "iptables", "ip filter", "OUTPUT"
	golden.Check("outgoing packets, by iptables", r.Advice(nodes, true))
	for i := range 100 {
		nodes = append(nodes, ip(fmt.Sprint("192.0.2.", i)))
	}
	golden.Check("many nodes get a placeholder", r.Advice(nodes, false))
}

func TestListsLeaveOutNonsense(t *testing.T) {
	if got := fmt.Sprint(ingress.Numbers("3 x 1"), ips("x 10.0.0.1"), subnets("x 10.0.0.0/8")); got != "[3 1] [10.0.0.1] [10.0.0.0/8]" {
		t.Error(got)
	}
	for id, plain := range map[string]bool{"az09az09az09": true, "az09az09az0": false, "az09az09az0A": false, "az09az09az0{": false, "az09az09az0/": false} {
		if dev := ingress.HostDev(id); (dev == ingress.DevPrefix+id) != plain || len(dev) != 15 {
			t.Errorf("network %s has the device %s", id, dev)
		}
	}
}

func TestFreeRangesAreLargeEnough(t *testing.T) {
	for taken, want := range map[string]string{
		"tcp:33024-33024":                 "[{32768 33023}] {33025 65535}",
		"tcp:33023-33023":                 "[] {33024 65535}",
		"tcp:33792-65535":                 "[] {32768 33791}",
		"tcp:33791-65535":                 "[{32768 33790}] {16384 29999}",
		"tcp:16384-65534":                 "[] {65535 65535}",
		"tcp:16384-32768 tcp:32770-65535": "[] {32769 32769}",
	} {
		if got := fmt.Sprint(ingress.SourcePorts{Taken: taken}.Free(spec.TCP)); got != want {
			t.Errorf("%s leaves %s, want %s", taken, got, want)
		}
	}
	r := ingress.PortRange{First: 5, Last: 6}
	if r.Has(4) || !r.Has(5) || !r.Has(6) || r.Has(7) || (ingress.PortRange{}).Has(0) {
		t.Error("a range doesn't have exactly the ports from its first to its last")
	}
}
