package overlay_test

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"testing"

	"github.com/shoalnet/shoal/internal/testkit/goldentest"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/overlay/overlaytest"
	"github.com/shoalnet/shoal/spec"
)

var (
	ip  = netip.MustParseAddr
	ips = overlaytest.Addrs
)

func subnets(texts string) []netip.Prefix { return overlay.ParsePrefixes(texts) }

// small has one network, a task on it here, and one on each of two other nodes.
func small() *spec.View {
	return &spec.View{Self: "n1", Instance: "i", Complete: true,
		Underlay: spec.Underlay{Addr: ip("192.0.2.1"), VXLANPort: 4789, MTU: 1500},
		Peers: []spec.Peer{{ID: "n1", Number: 1, Addr: ip("192.0.2.1")},
			{ID: "n2", Number: 2, Addr: ip("192.0.2.2"), ControlPort: 2377, GossipPort: 7946}, {ID: "n3", Number: 3, Addr: ip("192.0.2.3")}},
		Networks: []spec.Network{{ID: "app222222222", Name: "app", Driver: spec.DriverOverlay, VNI: 4096,
			Subnets: subnets("10.0.1.0/24"), Gateways: ips("10.0.1.1")}},
		Sandboxes: []spec.Sandbox{{Task: "web222222222", Name: "web", Netns: "web",
			Attachments: []spec.Attachment{{Network: "app222222222", Addrs: ips("10.0.1.10")}}}},
		Endpoints: []spec.Endpoint{{Task: "t2", Network: "app222222222", Node: "n2", Addrs: ips("10.0.1.20")},
			{Task: "t3", Network: "app222222222", Node: "n3", Addrs: ips("10.0.1.30")}}}
}

// dual gives the first network and its tasks IPv6, too.
func dual(v *spec.View) {
	v.Networks[0].Subnets, v.Networks[0].Gateways = subnets("10.0.1.0/24 fd00:1::/64"), ips("10.0.1.1", "fd00:1::1")
	v.Sandboxes[0].Attachments[0].Addrs, v.Endpoints[0].Addrs = ips("10.0.1.10", "fd00:1::10"), ips("10.0.1.20", "fd00:1::20")
}

// second puts the local task on a further network.
func second(v *spec.View) {
	v.Networks = append(v.Networks, spec.Network{ID: "db2222222222", Name: "db", Driver: spec.DriverOverlay, VNI: 4097,
		Subnets: subnets("10.0.2.0/24"), Gateways: ips("10.0.2.1")})
	v.Sandboxes[0].Attachments = append(v.Sandboxes[0].Attachments, spec.Attachment{Network: "db2222222222", Addrs: ips("10.0.2.10")})
}

// keyed gives all nodes WireGuard with one generation of keys.
func keyed(v *spec.View) {
	v.Underlay.EncryptionPort, v.Encryption = 7947, spec.Encryption{Keep: 1, Use: 1, Newest: 1}
	for i := range v.Peers {
		v.Peers[i].Keys[1] = spec.PeerKey{Generation: 1, Public: [32]byte{byte(i + 1), 1}, Port: 7948}
	}
}

func underlay6(v *spec.View) {
	v.Underlay.Addr = ip("2001:db8::1")
	for i := range v.Peers {
		p := &v.Peers[i]
		p.Addr, p.ControlPort, p.GossipPort = ip(fmt.Sprint("2001:db8::", i+1)), 0, 0
	}
}

// with returns small after some changes.
func with(changes ...func(*spec.View)) *spec.View {
	v := small()
	for _, change := range changes {
		change(v)
	}
	return v
}

var shortNames = strings.NewReplacer("i-net-app-app222", "app", "i-net-db-db2222", "db", "i-net-path-shoalp", "path", "i-net-trial-shoalt", "trial",
	"222222222", "", "Netns:", "", "02:53:68:", "")

// unordered reports whether an object has no fixed place in the order of making.
func unordered(o overlay.Object) bool {
	_, is := o.(overlay.Underlay)
	return is
}

// fieldsOf returns a State with all fields of its objects, in the order of making.
func fieldsOf(s overlay.State) string {
	lines := []string{fmt.Sprintf("complete %t, underlay's MTU %d, overhead %d", s.Complete, s.UnderlayMTU, s.Overhead),
		"owners " + goldentest.Fields(s.Owners), "owners of ports " + goldentest.Fields(s.PortOwners), "handovers " + goldentest.Fields(s.Handovers)}
	if o := s.Get(overlay.Underlay{}.Key()); o != nil {
		lines = append(lines, goldentest.Fields(o))
	}
	for _, o := range slices.DeleteFunc(s.Objects(), unordered) {
		lines = append(lines, goldentest.Fields(o))
	}
	return shortNames.Replace(strings.Join(lines, "\n"))
}

// rules returns a function that checks what a change does to the desired State of small, after some first changes.
func rules(golden *goldentest.File, first ...func(*spec.View)) func(name string, changes ...func(*spec.View)) {
	base := fieldsOf(overlay.Desired(with(first...)))
	return func(name string, changes ...func(*spec.View)) {
		golden.Check(name, goldentest.Delta(base, fieldsOf(overlay.Desired(with(append(first, changes...)...)))))
	}
}

func TestRulesOfNetworks(t *testing.T) {
	golden := goldentest.Open(t)
	golden.Check("a network with a task on each node", fieldsOf(overlay.Desired(small())))
	golden.Check("a node without networks needs nothing", fieldsOf(overlay.Desired(with(func(v *spec.View) { v.Networks, v.Sandboxes = nil, nil }))))
	rule := rules(golden)
	rule("IPv6 has its own addresses, routes and settings", dual)
	rule("an internal network has no egress link", func(v *spec.View) { v.Networks[0].Internal = true })
	rule("a network's own MTU goes to its devices", func(v *spec.View) { v.Networks[0].MTU = 1300 })
	rule("floating addresses let the relay's packets in", func(v *spec.View) { v.Addresses = []spec.Address{{}} })
	rule("only valid ports of agents count", func(v *spec.View) {
		v.Peers[0].ControlPort, v.Peers[2].ControlPort, v.Peers[2].GossipPort = 65536, 1, 65535
	})
	rule("an incomplete View leaves the members alone", func(v *spec.View) { v.Complete = false })
	rule("multicast leaves by the first network that carries it", func(v *spec.View) { v.Networks[0].Options = map[string]string{spec.OptMulticast: ""} })

	rule = rules(golden, func(v *spec.View) { v.Sandboxes, v.Peers[0].MTU = nil, 1300 })
	rule("a network without subnets has no egress link", func(v *spec.View) { v.Networks[0].Subnets, v.Networks[0].Gateways = nil, nil })
	bridge := func(v *spec.View) { v.Networks[0].Driver, v.Peers[0].MTU = spec.DriverBridge, 1300 }
	rule = rules(golden, dual, bridge)
	rule("a node with a blocked path probes it without any overlay", func(v *spec.View) { v.Peers[1].Dark = true })
	rule("a bridge has no limit of segments, and no next hops for its ports", func(v *spec.View) {
		v.Peers[0].MTU, v.Services = 1500, []spec.Service{{Ingress: v.Networks[0].ID, Spec: spec.ServiceSpec{Egress: "public"}}}
	})
	rule = rules(golden, dual)
	for _, mtu := range []int{1330, 1329, 600} {
		rule(fmt.Sprint("TCP's segments over IPv6 fit an underlay of ", mtu), func(v *spec.View) { v.Peers[0].MTU = mtu })
	}
	rule("multicast is only for IPv4", func(v *spec.View) { v.Networks[0].Options = map[string]string{spec.OptMulticast: ""} })
}

func TestUnknownSelfAsksForNothing(t *testing.T) {
	for name, change := range map[string]func(*spec.View){
		"no peer":    func(v *spec.View) { v.Self = "n9" },
		"no number":  func(v *spec.View) { v.Peers[0].Number = 0 },
		"too large":  func(v *spec.View) { v.Peers[0].Number = spec.MaxNodes + 1 },
		"no address": func(v *spec.View) { v.Underlay.Addr = netip.Addr{} },
	} {
		if s := overlay.Desired(with(change)); s.Len() > 0 || s.Complete {
			t.Errorf("%s: complete %t, with\n%s", name, s.Complete, s)
		}
	}
	if !overlay.Desired(with(func(v *spec.View) { v.Peers[0].Number = spec.MaxNodes })).Complete {
		t.Error("the node with the highest number asks for nothing")
	}
}

func TestRulesOfTasks(t *testing.T) {
	golden := goldentest.Open(t)
	task := func(change func(b *spec.Sandbox, a *spec.Attachment)) func(*spec.View) {
		return func(v *spec.View) { change(&v.Sandboxes[0], &v.Sandboxes[0].Attachments[0]) }
	}
	rule := rules(golden)
	dns := task(func(b *spec.Sandbox, _ *spec.Attachment) { b.DNSPort = 5300 })
	owned := task(func(b *spec.Sandbox, _ *spec.Attachment) { b.Handover.Serial = 7 })
	rule("queries are redirected without NAT", dns)
	rule("a task that owns its namespace keeps NAT, may ask by ARP, and has a route for VPN clients", dns, owned)
	rule("another program's container may not ask", task(func(b *spec.Sandbox, _ *spec.Attachment) { b.Foreign, b.NoLoopback6 = true, true }))
	rule("a task keeps its own MAC address", task(func(_ *spec.Sandbox, a *spec.Attachment) { a.MAC = "02:00:00:00:00:07" }))
	rule("the number of a device is the metric of its routes", task(func(_ *spec.Sandbox, a *spec.Attachment) { a.Iface = "eth3" }))
	rule("a device of another name comes after all numbered ones", task(func(_ *spec.Sandbox, a *spec.Attachment) { a.Iface = "net1" }))
	rule("the first of two addresses is the source", task(func(_ *spec.Sandbox, a *spec.Attachment) { a.Addrs = ips("10.0.1.10", "10.0.1.9") }))
	rule("a network is attached once", task(func(b *spec.Sandbox, a *spec.Attachment) {
		b.Attachments = append(b.Attachments, spec.Attachment{Network: a.Network, Addrs: ips("10.0.1.11")})
	}))
	rule("an unknown network hides no later one", task(func(b *spec.Sandbox, a *spec.Attachment) {
		a.Iface = "eth0"
		b.Attachments = []spec.Attachment{{Network: "no-such"}, *a}
	}))
	onLAN := task(func(b *spec.Sandbox, _ *spec.Attachment) { b.OnLAN = true })
	rule("a LAN takes the default route, and replies keep their path", onLAN)
	rules(golden, func(v *spec.View) { v.Networks[0].Internal = true })("an internal network needs no such path", onLAN)
	rules(golden, onLAN, func(v *spec.View) { v.Networks[0].Options = map[string]string{spec.OptMulticast: ""} })(
		"each device has its own table for that, and its own metric for multicast", task(func(_ *spec.Sandbox, a *spec.Attachment) { a.Iface = "eth3" }))
	rules(golden, dual)("each IP version has such a path", onLAN)
	rules(golden, dual)("and a route for VPN clients", owned)
	rules(golden, dual, owned)("metrics of IPv6 count from 1024", task(func(_ *spec.Sandbox, a *spec.Attachment) { a.Iface = "eth3" }))
	rule("a second network gets no default route", second)
	rules(golden, second, owned)("a started task has the devices that were wired before", task(func(b *spec.Sandbox, a *spec.Attachment) {
		b.Handover.Started, b.Handover.Wired, a.Joined, b.Attachments[1].Joined = true, 4, 4, 5
	}))

	leaves := task(func(b *spec.Sandbox, a *spec.Attachment) { b.Service, a.Leaving = "svc", 1 })
	rules(golden, second)("a replica's default route leaves a network early", leaves)
	rules(golden, second)("a single task's doesn't", leaves, task(func(b *spec.Sandbox, _ *spec.Attachment) { b.Service = "" }))
	rules(golden, second)("nor one that stays", leaves, task(func(_ *spec.Sandbox, a *spec.Attachment) { a.Leaving = 0 }))
	rules(golden, second, owned)("nor that of a task that owns its namespace", leaves)
	rules(golden, second)("nor for a network that it leaves, too", leaves, task(func(b *spec.Sandbox, _ *spec.Attachment) { b.Attachments[1].Leaving = 1 }))
	rules(golden, second, func(v *spec.View) { v.Networks[1].Internal = true })("nor for an internal one", leaves)
	rules(golden, second, func(v *spec.View) { v.Networks[0].Internal = true })("nor from an internal one", leaves)
	rules(golden, second, func(v *spec.View) { v.Networks = v.Networks[:1] })("nor for an unknown one", leaves)
	rules(golden, second, dual)("nor of an IP version that the other lacks", leaves)
	rules(golden, second)("a network without the default route needs no path back", task(func(b *spec.Sandbox, _ *spec.Attachment) {
		b.Service, b.Attachments[1].Leaving = "svc", 1
	}))
}

// oddPeers are the changes that make node 3 unusable, and those that just don't.
var oddPeers = []struct {
	name   string
	change func(*spec.Peer)
}{
	{"that is dead", func(p *spec.Peer) { p.Liveness = spec.PeerDead }},
	{"without a number", func(p *spec.Peer) { p.Number = 0 }},
	{"with the highest number", func(p *spec.Peer) { p.Number = spec.MaxNodes }},
	{"with a higher number", func(p *spec.Peer) { p.Number = spec.MaxNodes + 1 }},
	{"without an address", func(p *spec.Peer) { p.Addr = netip.Addr{} }},
	{"of IPv4", func(p *spec.Peer) { p.Addr = ip("192.0.2.3") }},
	{"with this node's number", func(p *spec.Peer) { p.Number = 9 }},
	{"with the first number", func(p *spec.Peer) { p.Number = 1 }},
}

func TestRulesOfOtherNodes(t *testing.T) {
	golden := goldentest.Open(t)
	rule := rules(golden, underlay6, keyed, func(v *spec.View) { v.Peers[0].Number = 9 })
	for _, c := range oddPeers {
		rule("a node "+c.name, func(v *spec.View) { c.change(&v.Peers[2]) })
	}

	rule = rules(golden)
	rival := func(v *spec.View) { v.Endpoints[1].Addrs = ips("10.0.1.20", "10.0.1.30") }
	rule("of two claims of an address the first counts", rival)
	rule("but one that drains yields", rival, func(v *spec.View) { v.Endpoints[0].State = spec.EndpointDraining })
	rule("and a suspected node yields even to that", rival, func(v *spec.View) {
		v.Peers[1].Liveness, v.Endpoints[1].State = spec.PeerSuspect, spec.EndpointDraining
	})
	rule("no route leads to a local address, a gateway, a VIP, or out of the subnet", func(v *spec.View) {
		v.Services = []spec.Service{{VIPs: []spec.VIPs{{Network: v.Networks[0].ID, Addrs: ips("10.0.1.2")}}}}
		v.Endpoints[0].Addrs = ips("10.0.1.10", "10.0.1.1", "10.0.1.2", "10.0.2.20", "10.0.1.20")
	})
	rule("nor to an endpoint of this node, an unknown node or another network", func(v *spec.View) {
		v.Endpoints = append(v.Endpoints, spec.Endpoint{Task: "t4", Network: v.Networks[0].ID, Node: "n1", Addrs: ips("10.0.1.40")},
			spec.Endpoint{Task: "t5", Network: v.Networks[0].ID, Node: "n9", Addrs: ips("10.0.1.50")},
			spec.Endpoint{Task: "t6", Network: "other", Node: "n2", Addrs: ips("10.0.1.60")})
	})

	exposed := func(change func(*spec.Service)) func(*spec.View) {
		return func(v *spec.View) {
			v.Services = []spec.Service{{Ingress: v.Networks[0].ID}}
			change(&v.Services[0])
		}
	}
	port := exposed(func(s *spec.Service) { s.Ports = []spec.Port{{Mode: spec.PortIngress}} })
	lonely := func(v *spec.View) { v.Endpoints = v.Endpoints[:1] }
	rule = rules(golden, lonely)
	rule("a published port makes each node a next hop", port)
	rule("so does a route", exposed(func(s *spec.Service) { s.Spec.Routes = []spec.Route{{}} }))
	rule("and an egress address", exposed(func(s *spec.Service) { s.Spec.Egress = "public" }))
	rule("a port in mode local doesn't", exposed(func(s *spec.Service) { s.Ports = []spec.Port{{Mode: spec.PortLocal}} }))
	rule("nor a port on another network", port, func(v *spec.View) { v.Services[0].Ingress = "other" })
	rules(golden, dual, lonely)("each IP version has its next hops", port)

	outside := func(v *spec.View) {
		app := v.Networks[0].ID
		v.Services = []spec.Service{{ID: "svc", Outside: &spec.Outside{}}}
		for i, e := range []spec.Endpoint{{Task: "backend-1", Network: app, Node: "n1", Addrs: ips("10.0.1.41", "fd00:1::41", "10.0.1.10")},
			{Task: "backend-2", Network: "other", Node: "n1"}, {Task: "backend-3", Network: app, Node: "n9"}, {Task: "replica", Network: app, Node: "n1"},
			{Task: "backend-5", Network: app, Node: "n1", Addrs: ips("10.0.1.20", "10.0.1.46", "10.0.1.47")}} {
			if e.Service = "svc"; e.Addrs == nil {
				e.Addrs = ips(fmt.Sprint("10.0.1.", 41+i))
			}
			v.Endpoints = append(v.Endpoints, e)
		}
		v.Away = []spec.Endpoint{{Task: "away", Network: app, Node: "n9", Addrs: ips("10.0.1.46", "10.0.1.20", "10.0.1.42")}}
		v.Sort()
	}
	rules(golden, dual)("this node's stand-ins of outside servers lead to the host, if nobody else has the address", outside)
	rules(golden, func(v *spec.View) { v.Networks[0].Internal = true })("but not on an internal network", outside)
}

func TestRulesOfEncryption(t *testing.T) {
	golden := goldentest.Open(t)
	rules(golden)("a cluster with keys has WireGuard before any network needs it", keyed)
	rule := rules(golden, keyed)
	encrypted := func(v *spec.View) { v.Networks[0].Encrypted = true }
	lonely := func(v *spec.View) { v.Endpoints[1].Network = "other" }
	rule("an encrypted network keeps the sessions to its nodes alive", encrypted)
	rules(golden, keyed, encrypted)("and no others", lonely)
	rules(golden, keyed, encrypted, second)("also not those of plain networks", func(v *spec.View) { v.Endpoints[1].Network = v.Networks[1].ID })
	port := func(v *spec.View) {
		v.Services = []spec.Service{{Ingress: v.Networks[0].ID, Ports: []spec.Port{{Mode: spec.PortIngress}}}}
	}
	rules(golden, keyed, encrypted, second, lonely)("unless it has a published port", port)
	rule("which keeps none alive on a plain network", port)
	rules(golden, keyed, encrypted)("a dead node's session isn't kept alive", func(v *spec.View) { v.Peers[2].Liveness = spec.PeerDead })
	rule("if all is encrypted, so are the probes", func(v *spec.View) { v.EncryptAll = true })
	rule("the relay of floating addresses is encrypted", func(v *spec.View) { v.Addresses = []spec.Address{{}} })
	rule("a node without the generation's key is no peer", func(v *spec.View) { v.Peers[1].Keys = spec.PeerKeys{} })
	rule("there are two generations at most", func(v *spec.View) { v.Encryption = spec.Encryption{Use: 2, Newest: 3} })
	rule("generations count from 1", func(v *spec.View) { v.Encryption.Keep = 0 })
	inMesh := func(v *spec.View) { v.Peers[1].Addr = spec.MeshAddr(2) }
	rule("a node of the mesh needs no second WireGuard", inMesh)
	selfInMesh := func(v *spec.View) { v.Underlay.Addr = spec.MeshAddr(1) }
	rule("nor does this node in the mesh", selfInMesh)

	converting := func(step string) func(*spec.View) {
		return func(v *spec.View) {
			n := &v.Networks[0]
			v.Encryption.Converts, n.Converted, n.Encrypting, n.Encrypted = true, true, step, step == ""
		}
	}
	rule("a conversion first accepts encrypted packets, and tries WireGuard", converting(spec.EncryptAccept))
	rule("then sends them", converting(spec.EncryptSend))
	rule("and then closes the network", converting(""))
	rules(golden, keyed, func(v *spec.View) { v.Underlay.EncryptionPort = 0 })("a node without WireGuard has no trial", converting(spec.EncryptAccept))
	rules(golden, keyed, underlay6)("over IPv6 a converted network has inner addresses of IPv6", converting(""))
	rules(golden, keyed, underlay6)("a network that was always encrypted hasn't", encrypted)
	rules(golden, keyed, selfInMesh, inMesh)("converted networks also come from the mesh", converting(""))
	rule("the probes are converted with all", func(v *spec.View) { v.Encryption.Converts, v.Encryption.All = true, spec.EncryptDone })

	opened := func(v *spec.View) {
		v.Encryption.Converts, v.Networks[0].Opened, v.Networks[0].Encrypted = true, true, false
	}
	rules(golden, keyed, encrypted)("turning encryption off first tries plain VXLAN", func(v *spec.View) {
		v.Encryption.Converts, v.Networks[0].Decrypting = true, spec.DecryptTry
	})
	rules(golden, keyed, encrypted)("a network that was created encrypted keeps its VNI", opened)
	rules(golden, keyed, second, opened)("and opens no other network", func(v *spec.View) { v.Networks[1].Encrypted = true })
}

func TestAddressesOfNodes(t *testing.T) {
	for text, want := range map[string]bool{"02:53:68:00:01:2c": true, "02:53:69:00:01:2c": false, "02:53:68:00:00:00:01:2c": false} {
		if m, _ := net.ParseMAC(text); overlay.IsVTEPMAC(m) != want {
			t.Errorf("%s is a node's MAC address: %t", m, !want)
		}
	}
	list := subnets("10.0.2.0/24 none 10.0.0.0/24 10.0.0.0/16")
	if got := overlay.Prefixes(list); got != "10.0.0.0/16 10.0.0.0/24 10.0.2.0/24" || list[0].String() != "10.0.2.0/24" {
		t.Errorf("the sorted prefixes are %s, and the caller's %s", got, list)
	}
}
