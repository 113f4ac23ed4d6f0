package lan

import (
	"cmp"
	"crypto/sha256"
	"maps"
	"net"
	"net/netip"
	"slices"
	"strconv"

	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/spec"
)

// metric6 is the kernel's usual metric of IPv6 routes. A router that announces itself has it, and so comes before the
// gateway, which may be a guess.
const metric6 = 1024

// parent is where a network is on this node.
type parent struct {
	name  string
	below HostDevice // the device of that name, or the trunk of a VLAN that Shoal makes
}

// parentOf finds a network's parent. One without a link comes last.
func parentOf(n spec.Network, node string, h Host) (parent, bool) {
	for _, linked := range []bool{true, false} {
		var devices []spec.Device
		for _, d := range h.Devices {
			if d.Carrier || !linked {
				devices = append(devices, d.Spec())
			}
		}
		name, ok := n.Parent(node, devices)
		trunk, _, _ := spec.SplitVLAN(name)
		for _, below := range []string{name, trunk} {
			if i := slices.IndexFunc(h.Devices, func(d HostDevice) bool { return d.Name == below }); ok && i >= 0 {
				return parent{name, h.Devices[i]}, true
			}
		}
	}
	return parent{}, false
}

// vlan returns the parent's device if Shoal has to make it. The node itself stays off that VLAN.
func (p parent) vlan(w Want) (Link, bool) {
	_, id, _ := spec.SplitVLAN(p.name)
	return Link{
		Shape: Shape{Kind: KindVLAN, Parent: p.below.Name, Mode: strconv.Itoa(id), Owner: w.Instance}, Finished: true, Up: true,
		MTU:     p.below.MTU,
		Sysctls: map[string]string{"ipv4/arp_ignore": "8", "ipv4/forwarding": "0", "ipv4/rp_filter": "1", "ipv6/disable_ipv6": "1"},
	}, p.name != p.below.Name
}

// gate is the node's own device beside its tasks on a parent.
type gate struct {
	name, mac string
	link      Link
	below     HostDevice
}

// newGate returns a gate that leads to no task yet. In the modes private and vepa none would get there.
func newGate(w Want, n spec.Network, p parent) (*gate, bool) {
	g := &gate{name: reserved.Device(reserved.DevLAN, w.Instance+"/"+n.Driver+"/"+p.name), mac: p.below.MAC, below: p.below}
	g.link = Link{
		Shape: Shape{Kind: n.Driver, Parent: p.name, Mode: spec.LANBridge, Owner: w.Instance}, Finished: true, Up: true,
		MTU: p.below.MTU, Neighs: map[netip.Addr]string{},
		Sysctls: map[string]string{"ipv4/arp_ignore": "8", "ipv4/rp_filter": "1", "ipv6/accept_ra": "0", "ipv6/disable_ipv6": "1"},
	}
	if n.Driver == spec.DriverMacvlan {
		sum := sha256.Sum256([]byte(w.Node + "/" + p.name))
		g.mac = net.HardwareAddr{0x0a, sum[0], sum[1], sum[2], sum[3], sum[4]}.String()
		g.link.MAC = g.mac
	}
	return g, n.LANMode() == spec.LANBridge
}

// source returns the gate's own address of the family of another one. Gates differ in it, so that a task on two LANs
// answers each by the way that it came.
func (g *gate) source(like netip.Addr) netip.Addr {
	base := reserved.LANSources
	if like.Is6() {
		base = reserved.LANSources6
	}
	_, vlan, _ := spec.SplitVLAN(g.link.Parent)
	number := 1 + (g.below.Index*211+vlan)%(1<<(32-reserved.LANSources.Bits())-2)
	b := base.Addr().AsSlice()
	b[len(b)-2], b[len(b)-1] = b[len(b)-2]|byte(number>>8), byte(number)
	a, _ := netip.AddrFromSlice(b)
	return a
}

// add leads the node's packets to a task.
func (g *gate) add(p Port, h Host) {
	for _, a := range p.Addrs {
		if own := single(g.source(a)); !slices.Contains(g.link.Addrs, own) {
			g.link.Addrs = append(g.link.Addrs, own)
		}
		r := Route{Dst: single(a), Src: h.addrIn(subnetOf(p.Network, a))}
		if a.Is6() {
			r.Metric, g.link.Sysctls["ipv6/disable_ipv6"] = metric6, "0"
		}
		g.link.Routes, g.link.Neighs[a] = append(g.link.Routes, r), g.mac
		if p.Network.Driver == spec.DriverMacvlan {
			g.link.Neighs[a] = p.MAC
		}
	}
}

// addrIn returns the node's own address in a subnet, or the zero Addr. Floating addresses don't count.
func (h Host) addrIn(subnet netip.Prefix) netip.Addr {
	for _, d := range h.Devices {
		for _, p := range d.Addrs {
			if !p.IsSingleIP() && subnet.Contains(p.Addr()) {
				return p.Addr()
			}
		}
	}
	return netip.Addr{}
}

// link returns a task's device. g is nil if the node doesn't reach the task.
func (p Port) link(on parent, g *gate, h Host) Link {
	n := p.Network
	l := Link{
		Shape: Shape{Kind: n.Driver, Parent: on.name, Mode: n.LANMode(), Owner: n.ID}, Finished: true, Up: true,
		MTU: cmp.Or(n.MTU, on.below.MTU), Neighs: map[netip.Addr]string{}, Sysctls: map[string]string{"ipv6/disable_ipv6": "1"},
	}
	if n.Driver == spec.DriverMacvlan {
		l.MAC = p.MAC
	}
	for _, a := range p.Addrs {
		subnet, metric, all := subnetOf(n, a), p.Metric, netip.IPv4Unspecified()
		if a.Is6() {
			metric, all = metric6+1+p.Metric, netip.IPv6Unspecified()
			l.Sysctls = map[string]string{"ipv6/disable_ipv6": "0", "ipv6/autoconf": "0", "ipv6/accept_dad": "0", "ipv6/accept_ra": "1"}
			if n.Internal {
				l.Sysctls["ipv6/accept_ra"] = "0"
			}
		}
		l.Addrs = append(l.Addrs, netip.PrefixFrom(a, subnet.Bits()))
		for _, s := range n.Subnets {
			if s.Addr().Is6() == a.Is6() {
				l.Routes = append(l.Routes, Route{Dst: s, Src: a, Metric: metric})
			}
		}
		for i := 0; p.Groups && a.Is4() && i < len(reserved.GroupRoutes); i++ {
			l.Routes = append(l.Routes, Route{Dst: reserved.GroupRoutes[i], Src: a, Metric: metric})
		}
		if g != nil {
			l.Routes = append(l.Routes, Route{Dst: single(g.source(a)), Src: a, Metric: metric})
			l.Neighs[g.source(a)] = g.mac
			for _, own := range h.Addrs {
				if own.Is6() == a.Is6() && n.Contains(own) {
					l.Neighs[own] = g.mac
				}
			}
		}
		if i := slices.Index(n.Subnets, subnet); i >= 0 && !n.Internal {
			if gw := n.Gateways[i]; !subnet.Contains(gw) { // the kernel accepts only a gateway that has a route
				l.Routes = append(l.Routes, Route{Dst: single(gw), Src: a, Metric: metric})
			}
			l.Routes = append(l.Routes, Route{Dst: netip.PrefixFrom(all, 0), Via: n.Gateways[i], Src: a, Metric: metric})
		}
	}
	if n.SLAAC() {
		maps.Copy(l.Sysctls, fromRouters)
	}
	if n.SLAAC() && n.Internal {
		maps.Copy(l.Sysctls, withoutRouters)
	}
	maps.Copy(l.Sysctls, p.Sysctls)
	return l
}

// fromRouters has a device take addresses and routes from the LAN's routers, also if its task forwards. A border router of
// Thread announces a route to a /64.
var fromRouters = map[string]string{"ipv6/disable_ipv6": "0", "ipv6/autoconf": "1", "ipv6/accept_dad": "1", "ipv6/accept_ra": "2",
	"ipv6/accept_ra_rt_info_max_plen": "64"}

// withoutRouters leaves a device the LAN's own prefixes, and rejects every route through a router.
var withoutRouters = map[string]string{"ipv6/accept_ra_defrtr": "0", "ipv6/accept_ra_rt_info_max_plen": "0"}

// RejectsRoute reports whether the device's settings reject a router's route to a prefix.
func (want Link) RejectsRoute(to netip.Prefix) bool {
	if to.Bits() == 0 {
		return want.Sysctls["ipv6/accept_ra_defrtr"] == "0"
	}
	longest, err := strconv.Atoi(want.Sysctls["ipv6/accept_ra_rt_info_max_plen"])
	return err == nil && to.Bits() > longest
}

func subnetOf(n spec.Network, a netip.Addr) netip.Prefix {
	if i := slices.IndexFunc(n.Subnets, func(p netip.Prefix) bool { return p.Contains(a) }); i >= 0 {
		return n.Subnets[i]
	}
	return single(a)
}

func single(a netip.Addr) netip.Prefix { return netip.PrefixFrom(a, a.BitLen()) }
