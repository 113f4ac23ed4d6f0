package overlay

import (
	"cmp"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/reconcile/objects"
	"github.com/shoalnet/shoal/spec"
)

// Reads are the parts of a View that Desired is made of: an endpoint's state counts only
// where two nodes claim one address.
const Reads = spec.ChangedSelf | spec.ChangedPeers | spec.ChangedNetworks | spec.ChangedServices | spec.ChangedEndpoints | spec.ChangedDrains | spec.ChangedSandboxes

// Desired returns what the View asks of this node's kernel. It is pure.
//
// A View that does not know this node's own number or address yet asks for
// nothing, and for nothing to be removed.
func Desired(v *spec.View) State { return new(Memo).Desired(v) }

// members lets in what comes from nodes of the cluster. While the View is not
// complete some of them may be missing in it, and what was let in stays: see keeping.
func (s *State) members(v *spec.View, m *Memo) {
	var vnis []uint32
	for _, n := range v.Networks {
		if n.Driver != spec.DriverBridge && !n.Encrypted {
			vnis = append(vnis, n.WireVNI())
		}
	}
	if probes := v.ProbeNetwork(); hasOverlay(v) && !probes.Encrypted {
		vnis = append(vnis, probes.WireVNI())
	}
	tries := v.Tries(spec.PlainTrialNetwork.ID)
	if tries {
		vnis = append(vnis, spec.PlainTrialNetwork.VNI)
	}
	if relay := v.RelayNetwork(); len(v.Addresses) > 0 && !relay.Encrypted {
		vnis = append(vnis, relay.VNI)
	}
	if len(v.Networks) == 0 && !hasOverlay(v) && !tries {
		return
	}
	var peers []string
	var agents []netip.AddrPort
	for _, p := range v.Peers {
		// Dead or not: it is for gossip to say whom to send to.
		if p.Addr.IsValid() && p.Addr.Is4() == v.Underlay.Addr.Is4() {
			peers = append(peers, p.Addr.String())
			if v.Meshed(p) && !spec.InMesh(p.Addr) && v.Encryption.Converts { // its converted networks send from there
				peers = append(peers, spec.MeshAddr(p.Number).String())
			}
			for _, port := range []int{p.ControlPort, p.GossipPort} {
				if port > 0 && port <= 65535 {
					agents = append(agents, netip.AddrPortFrom(p.Addr, uint16(port)))
				}
			}
		}
	}
	under := Underlay{Addr: v.Underlay.Addr, Peers: Join(peers)}
	s.Add(under)
	s.Add(Members{Table: MembersTable(v.Instance), Port: v.Underlay.VXLANPort, Peers: under.Peers, VNIs: Join(vnis), Agents: m.agents(v, agents),
		Converts: v.Encryption.Converts, Encrypts: v.Encryption.On()})
}

// keeping returns o with the nodes and networks of another, for a View that may lack some.
func (o Members) keeping(had Members) Members {
	union := func(a, b string) string { return Join(split(a + " " + b)) }
	o.Peers, o.Agents, o.VNIs = union(o.Peers, had.Peers), union(o.Agents, had.Agents), unionOfVNIs(o.VNIs, had.VNIs)
	return o
}

// network is what the parts of Desired share about one network.
type network struct {
	spec.Network
	ns     string
	mtu    int
	less   int                 // see VXLAN.Less
	here   map[netip.Addr]bool // local endpoints and gateways
	hasV6  bool
	hostIf string

	multicast bool
	entered   bool // it is internal, and has published ports
}

// free reports whether an address can be another endpoint's.
func (n *network) free(a netip.Addr, services *spec.Catalog) bool {
	return n.Contains(a) && !n.here[a] && len(services.At(n.ID, a)) == 0
}

func (n *network) gateway(v6 bool) netip.Addr {
	for _, g := range n.Gateways {
		if g.Is6() == v6 {
			return g
		}
	}
	return netip.Addr{}
}

// network adds what a network needs whoever is on it.
func (s *State) network(v *spec.View, self spec.Peer, sn spec.Network, entered bool) *network {
	n := &network{Network: sn, ns: spec.OverlayNetns(v.Instance, sn), mtu: sn.MTU, less: sn.Overhead(v.Underlay.Addr) - s.Overhead, here: map[netip.Addr]bool{},
		hostIf: ifName(HostPrefix, sn.ID), entered: entered}
	if outgrows(v, self, sn) {
		n.mtu = 0
	}
	n.hasV6, n.multicast = n.Has6(), sn.MulticastRate() > 0
	out := !n.Internal && len(n.Subnets) > 0
	s.Owners[n.ns] = objects.Owner{Kind: objects.Network, ID: n.ID, Name: n.Name}

	s.Add(Namespace{n.ns, n.ID})
	filter := Filter{Netns: n.ns, Subnets: Prefixes(n.Subnets), Out: out, In: entered}
	if carried := self.MTU - sn.Overhead(v.Underlay.Addr); self.MTU > 0 && sn.Driver != spec.DriverBridge && sn.DeviceMTU(carried) > carried {
		filter.MSS6 = max(carried, spec.MinMTU) - tcp6Headers
	}
	if !sn.ICC() {
		var gws []netip.Prefix
		for _, g := range n.Gateways {
			gws = append(gws, host(g))
		}
		filter.Alone = Prefixes(gws)
	}
	if out {
		gws := []netip.Prefix{host(spec.LinkGateway)}
		for _, g := range n.Gateways {
			if g.Is4() {
				gws = append(gws, host(g))
			}
		}
		filter.Gateways = Prefixes(gws)
		filter.Host, _ = n.Egress()
	}
	s.Add(filter)
	set := func(dev, name, value string) { s.Add(Sysctl{n.ns, dev, name, value}) }
	set("", "net.ipv4.ip_forward", "1")
	set("", "net.ipv4.ip_early_demux", "0") // no socket is here, so the kernel needn't look for each packet's
	for _, conf := range []string{"all", "default"} {
		set("", "net.ipv4.conf."+conf+".send_redirects", "0")
		set("", "net.ipv4.conf."+conf+".rp_filter", "0")
		// All of these are the host's in a new namespace. A task could send around
		// the guards (RFC 791's source routes), have its neighbours learnt, or be
		// answered for addresses that are another's.
		for _, x := range []string{"accept_source_route", "arp_accept", "proxy_arp"} {
			set("", "net.ipv4.conf."+conf+"."+x, "0")
		}
		if n.hasV6 {
			set("", "net.ipv6.conf."+conf+".disable_ipv6", "0")
			set("", "net.ipv6.conf."+conf+".forwarding", "1")
		} else {
			set("", "net.ipv6.conf."+conf+".disable_ipv6", "1")
		}
	}

	if sn.Driver != spec.DriverBridge {
		// No card sees what WireGuard carries, and the probes switch their own device.
		noOffload := v.Underlay.NoOffload && !sn.SendsEncrypted() && sn.ID != spec.PathNetwork.ID
		s.Add(VXLAN{Netns: n.ns, Network: n.ID, VNI: n.WireVNI(), Local: source(v, sn), Port: v.Underlay.VXLANPort,
			MAC: spec.VTEPMAC(self.Number).String(), MTU: n.mtu, Less: n.less, NoOffload: noOffload})
		s.devSysctls(n.ns, VXLANDev)
		// Errors that another node's ovns reports come from the gateway address,
		// which is a local address here as well.
		set(VXLANDev, "net.ipv4.conf."+VXLANDev+".accept_local", "1")
	}
	for _, g := range n.Gateways {
		n.here[g] = true
		s.Add(Addr{Netns: n.ns, Dev: "lo", Prefix: host(g)})
	}
	for _, p := range n.Subnets {
		s.Add(Route{Netns: n.ns, Dst: p, Metric: MetricUnreachable, Type: noRoute(v, sn)})
	}

	if out || entered {
		s.Add(Forwarding{Table: HostTable(v.Instance)})
		hostAddr, ovAddr := n.Egress()
		s.Add(Egress{Netns: n.ns, Network: n.ID, Dev: n.hostIf, MTU: n.mtu, Less: n.less})
		s.devSysctls(n.ns, OutDev)
		s.Add(Sysctl{"", n.hostIf, "net.ipv4.conf." + n.hostIf + ".forwarding", "1"})
		disable6 := "1"
		if n.hasV6 {
			disable6 = "0"
		}
		s.Add(Sysctl{"", n.hostIf, "net.ipv6.conf." + n.hostIf + ".disable_ipv6", disable6})
		s.Add(Addr{Dev: n.hostIf, Prefix: netip.PrefixFrom(hostAddr, 31)})
		s.Add(Addr{Netns: n.ns, Dev: OutDev, Prefix: netip.PrefixFrom(ovAddr, 31)})
		s.Add(Route{Netns: n.ns, Dst: netip.PrefixFrom(netip.IPv4Unspecified(), 0), Via: hostAddr, Dev: OutDev, Onlink: true})
		if n.hasV6 {
			s.Add(Router6{Table: HostTable6(v.Instance)})
			hostAddr, ovAddr := n.Egress6()
			s.Add(Addr{Dev: n.hostIf, Prefix: netip.PrefixFrom(hostAddr, 127)})
			s.Add(Addr{Netns: n.ns, Dev: OutDev, Prefix: netip.PrefixFrom(ovAddr, 127)})
			s.Add(Route{Netns: n.ns, Dst: netip.PrefixFrom(netip.IPv6Unspecified(), 0), Metric: metric6, Via: hostAddr, Dev: OutDev, Onlink: true})
		}
	}
	return n
}

// devSysctls adds the settings of one device of an ovns. New devices take them
// from "default"; here is who looks after them later.
func (s *State) devSysctls(ns, dev string) {
	s.Add(Sysctl{ns, dev, "net.ipv4.conf." + dev + ".send_redirects", "0"})
	s.Add(Sysctl{ns, dev, "net.ipv4.conf." + dev + ".rp_filter", "0"})
	// Not shown by ip_forward, which sets them all once.
	s.Add(Sysctl{ns, dev, "net.ipv4.conf." + dev + ".forwarding", "1"})
}

// sandbox adds the wires of one task.
func (s *State) sandbox(b spec.Sandbox, nets map[string]*network, services *spec.Catalog, entrances map[spec.Entrance]bool) {
	owner := objects.Owner{Kind: objects.Task, ID: b.Task, Name: b.Name}
	s.Owners[b.Netns] = owner
	s.Add(Sandbox{Netns: b.Netns, Task: b.Task, Foreign: b.Owns(), NoLoopback6: b.NoLoopback6})
	var asked []string
	if b.Handover.Serial != 0 {
		s.Handovers[b.Netns] = handover(b)
	}
	dev := ifName(PortPrefix, b.Task)
	s.PortOwners[dev] = owner
	hasDefault := map[bool]bool{} // by whether it is IPv6's
	ledOut := map[bool]bool{}     // the same, unless an internal network has it: a later network may have had it until now
	seen, routes := map[string]bool{}, defaultRoutes{b, nets, entrances}
	for i, a := range b.Attachments {
		n := nets[a.Network]
		addrs := slices.DeleteFunc(slices.Clone(a.Addrs), func(x netip.Addr) bool {
			return n == nil || !n.free(x, services)
		})
		if n == nil || seen[a.Network] || len(addrs) == 0 {
			continue
		}
		seen[a.Network] = true
		eth, number := iface(a, i)
		mac := cmp.Or(a.MAC, spec.EndpointMAC(addrs[0]))
		s.Add(Port{Netns: n.ns, Dev: dev, Network: n.ID, Task: b.Task, TaskNetns: b.Netns, Eth: eth, MAC: mac, MTU: n.mtu, Less: n.less})
		s.devSysctls(n.ns, dev)
		// The task knows its next hop's address, and who asks for it is remembered:
		// in a table of 1,024 neighbours that all namespaces share.
		arpIgnore := "8"
		if b.Owns() && !b.Foreign {
			// This one has NET_ADMIN, and could fill that table anyway. It has to ask once it has
			// taken its device down, or put it into a bridge.
			arpIgnore = "1"
		}
		s.Add(Sysctl{n.ns, dev, "net.ipv4.conf." + dev + ".arp_ignore", arpIgnore})
		v4, v6 := false, false
		for _, x := range addrs {
			n.here[x] = true
			gw, ethMetric, ovMetric := spec.LinkGateway, number, 0
			v4, v6 = v4 || x.Is4(), v6 || x.Is6()
			if x.Is6() {
				gw, ethMetric, ovMetric = LinkGateway6, metric6+number, metric6
			}
			s.Add(Guard{n.ns, dev, x})
			s.Add(Addr{Netns: n.ns, Dev: dev, Prefix: gwPrefix(gw)})
			s.Add(Neigh{n.ns, dev, x, mac})
			s.Add(Route{Netns: n.ns, Dst: host(x), Metric: ovMetric, Dev: dev, Src: n.gateway(x.Is6())})

			if x.Is6() {
				s.Add(Sysctl{b.Netns, eth, "net.ipv6.conf." + eth + ".disable_ipv6", "0"})
			}
			own := taskAddr(b.Netns, eth, x, n.Subnets)
			if own.Broadcast = x.Is4() && n.multicast; own.Broadcast {
				for _, groups := range reserved.GroupRoutes {
					s.addFirst(Route{Netns: b.Netns, Dst: groups, Metric: ethMetric, Dev: eth, Src: x})
				}
			}
			s.Add(own)
			s.Add(Neigh{b.Netns, eth, gw, LinkMAC})
			if x.Is4() {
				s.Add(Route{Netns: b.Netns, Dst: host(gw), Metric: ethMetric, Dev: eth})
			}
			for _, p := range n.Subnets {
				if p.Addr().Is4() == x.Is4() {
					s.addFirst(Route{Netns: b.Netns, Dst: p, Metric: ethMetric, Via: gw, Dev: eth, Src: x})
					if b.Owns() {
						// No packet takes this one. VPN clients look for it, to keep their neighbours out of the kill switch.
						s.addFirst(Route{Netns: b.Netns, Dst: p, Metric: MetricUnreachable + ethMetric, Dev: eth, Src: x})
					}
				}
			}
			leads := routes.mayUse(n, x.Is6())
			if !leads && entrances[spec.Entrance{Network: n.ID, Task: b.Task}] {
				s.addFirst(wayBack(b.Netns, eth, number, x))
			}
			if b.OnLAN && leads {
				// The LAN has the default route, and may have the clients of a published port.
				s.addFirst(wayBack(b.Netns, eth, number, x))
				ethMetric += reserved.MetricBehindLAN
				asked = append(asked, own.Prefix.String())
			}
			if leads && !ledOut[x.Is6()] && routes.handsOver(a, x.Is6()) {
				s.addFirst(wayBack(b.Netns, eth, number, x))
			} else if leads && !hasDefault[x.Is6()] {
				hasDefault[x.Is6()], ledOut[x.Is6()] = true, !n.Internal
				all := netip.IPv4Unspecified()
				if x.Is6() {
					all = netip.IPv6Unspecified()
				}
				s.Add(Route{Netns: b.Netns, Dst: netip.PrefixFrom(all, 0), Metric: ethMetric, Via: gw, Dev: eth, Src: x})
			}
		}
	}
	if b.DNSPort != 0 {
		// A task's own rules may expect tracked queries.
		s.Add(Redirect{Netns: b.Netns, Port: b.DNSPort, Stateless: !b.Owns(), Asked: Join(asked)})
	}
}

// handover says which devices of a sandbox were set up before.
func handover(b spec.Sandbox) Handover {
	if !b.Handover.Started {
		return Handover{Serial: b.Handover.Serial}
	}
	done := []string{noDevice}
	for i, a := range b.Attachments {
		if eth, _ := iface(a, i); a.Joined <= b.Handover.Wired {
			done = append(done, eth)
		}
	}
	return Handover{Serial: b.Handover.Serial, Done: Join(done)}
}

// taskAddr is an address inside of a task. It has the length of its subnet, because
// programs tell by that who their neighbours are (dnsmasq's --local-service, PostgreSQL's
// samenet), but no route to it: the way to the others is by the gateway.
func taskAddr(netns, dev string, a netip.Addr, subnets []netip.Prefix) Addr {
	o := Addr{Netns: netns, Dev: dev, Prefix: host(a)}
	for _, p := range subnets {
		if p.Contains(a) {
			o.Prefix = netip.PrefixFrom(a, p.Bits())
		}
	}
	o.NoRoute = !o.Prefix.IsSingleIP()
	return o
}

// iface is an attachment's device in the task, and its number, which orders the
// task's routes by their metrics. Both stay when other networks come and go.
func iface(a spec.Attachment, i int) (name string, number int) {
	if n, ok := spec.IfaceNumber(a.Iface); ok {
		return a.Iface, n
	}
	if a.Iface != "" { // like net1: after all numbered ones
		return a.Iface, spec.MaxIface + 1 + int(crc32.ChecksumIEEE([]byte(a.Iface))>>8)
	}
	return fmt.Sprintf("eth%d", i), i
}

// addFirst adds o unless its key is taken: of several addresses of one
// attachment the first is the preferred source.
func (s *State) addFirst(o Object) {
	if s.Get(o.Key()) == nil {
		s.Add(o)
	}
}

// metric6 is the kernel's default metric of IPv6 routes (IP6_RT_PRIO_USER,
// linux/ipv6_route.h); 0 stands for it in requests, but not in answers.
const metric6 = 1024

// tcp6Headers is the length of the headers of IPv6 and TCP, in bytes.
const tcp6Headers = 40 + 20

// PathOwner is who the objects of spec.PathNetwork are for.
const PathOwner = "VXLAN probes failed"

// path adds the namespace by which nodes probe the data path, while there is any:
// each has its router's address there, which the kernel answers for.
func (s *State) path(v *spec.View, self spec.Peer) {
	if hasOverlay(v) {
		s.probes(v, self, v.ProbeNetwork(), objects.Owner{Kind: PathOwner})
	}
}

// probes adds a network on which each node has its router's address.
func (s *State) probes(v *spec.View, self spec.Peer, network spec.Network, owner objects.Owner) {
	n := s.network(v, self, network, false)
	s.Owners[n.ns] = owner
	me := spec.RouterAddr(self.Number)
	s.Add(Addr{Netns: n.ns, Dev: "lo", Prefix: host(me)})
	s.Add(Route{Netns: n.ns, Dst: spec.RouterPrefix, Dev: VXLANDev, Src: me})
	for _, p := range v.Peers {
		if p.ID != v.Self && p.Routed() && p.Number >= 1 && p.Number <= spec.MaxNodes && p.Number != self.Number &&
			p.Addr.IsValid() && p.Addr.Is4() == v.Underlay.Addr.Is4() {
			mac := spec.VTEPMAC(p.Number).String()
			s.Add(Neigh{n.ns, VXLANDev, spec.RouterAddr(p.Number), mac})
			s.Add(FDB{n.ns, mac, v.Reach(n.Network, p)})
		}
	}
}

// hasOverlay tells whether any network of a View is on other nodes, too. It stays true while a path is blocked, so that
// a node without tasks finds out when it can have some again. In an encrypted cluster it is always true, because new nodes
// need answers to their probes.
func hasOverlay(v *spec.View) bool {
	return v.ProbeNetwork().Encrypted || slices.ContainsFunc(v.Networks, func(n spec.Network) bool { return n.Driver != spec.DriverBridge }) ||
		slices.ContainsFunc(v.Peers, func(p spec.Peer) bool { return p.Dark })
}

// published tells whether a network's packets enter or leave by any node: by a published port, or an egress address.
func published(v *spec.View, network string) bool {
	return slices.ContainsFunc(v.AllServices().With(spec.Exposed), func(s *spec.Service) bool {
		return s.EntersBy(network) &&
			(s.Spec.Egress != "" || len(s.Spec.Routes) > 0 ||
				slices.ContainsFunc(s.Ports, func(p spec.Port) bool { return p.Mode == spec.PortIngress }))
	})
}

// router6 is a node's next hop for IPv6.
func router6(number int) netip.Addr { return spec.Router(number, true) }

// Routers returns the addresses that stand for a node in the routes of each network's
// namespace.
func Routers(number int) [2]netip.Addr {
	return [2]netip.Addr{spec.RouterAddr(number), router6(number)}
}

func host(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }

func gwPrefix(a netip.Addr) netip.Prefix {
	if a.Is6() {
		return netip.PrefixFrom(a, 64)
	}
	return host(a)
}

// ifName is prefix and ID as a device name, at most 15 characters (IFNAMSIZ
// less the final NUL). An ID not made by spec.NewID is hashed.
func ifName(prefix, id string) string { return reserved.Device(prefix, id) }

// HostTable is the name of an agent's nftables table in the host's namespace.
func HostTable(instance string) string {
	return reserved.HostTable(instance, reserved.TableEgress)
}

// MembersTable is the name of an agent's nftables table of VXLAN members, in the
// host's namespace.
func MembersTable(instance string) string {
	return strings.TrimSuffix(HostTable(instance), reserved.TableEgress) + reserved.TableMembers
}

// IsVTEPMAC tells whether m is spec.VTEPMAC of some node.
func IsVTEPMAC(m net.HardwareAddr) bool {
	return len(m) == 6 && slices.Equal(m[:3], spec.VTEPMAC(0)[:3])
}
