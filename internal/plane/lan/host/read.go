package host

import (
	"cmp"
	"fmt"
	"net"
	"net/netip"
	"os"
	"regexp"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/lan"
	"github.com/shoalnet/shoal/spec"
)

// mark is what a device's alias says. It has the name, because a task may rename its device.
type mark struct {
	dev string
	lan.Shape
	finished bool
}

func (m mark) String() string {
	return fmt.Sprint(reserved.AliasLAN, strings.Join([]string{m.dev, m.Kind, m.Parent, m.Mode, m.Owner}, " "), " ", m.finished)
}

// markOf reports whether a device in a namespace is this agent's.
func (k *Kernel) markOf(netns string, l netlink.Link) (m mark, ours bool) {
	text, ours := strings.CutPrefix(l.Attrs().Alias, reserved.AliasLAN)
	_, err := fmt.Sscan(text, &m.dev, &m.Kind, &m.Parent, &m.Mode, &m.Owner, &m.finished)
	return m, ours && err == nil && (netns != "" || m.Owner == k.instance)
}

// find returns the device of a place, or nil.
func (k *Kernel) find(h *netlink.Handle, at lan.Place) (netlink.Link, error) {
	all, err := nl.Dump(h.LinkList)
	for _, l := range all {
		if m, ours := k.markOf(at.Netns, l); ours && m.dev == at.Dev {
			return l, nil
		}
	}
	return nil, err
}

// ofContainers matches the devices of container runtimes. They come and go, and each change would be stored.
var ofContainers = regexp.MustCompile(`^(docker|br-[0-9a-f]{12}$|veth|cali|lxc[0-9a-f]{6}|cni|podman|flannel)`)

// canBeParent reports whether a device has a LAN of its own. A port of a bridge or a bond hasn't.
func canBeParent(l netlink.Link, all map[int]netlink.Link) bool {
	a := l.Attrs()
	if master := all[a.MasterIndex]; master != nil && master.Type() != "vrf" {
		return false
	}
	return a.EncapType == "ether" && len(a.HardwareAddr) == 6 && !isInner(a) && spec.IsDeviceName(a.Name)
}

// isFloating reports whether an address may be one that moves between nodes. Each move would be stored.
func isFloating(p netip.Prefix, on netlink.Link) bool {
	return p.IsSingleIP() && on.Attrs().EncapType == "ether"
}

// isInner reports whether a device is Shoal's, or a container runtime's.
func isInner(a *netlink.LinkAttrs) bool {
	ours := strings.HasPrefix(a.Alias, "shoal") || slices.ContainsFunc([]string{reserved.DevEgress, reserved.DevTemp, reserved.DevLAN,
		reserved.DevRelay, reserved.DevRouted}, func(prefix string) bool { return strings.HasPrefix(a.Name, prefix) })
	return ours || a.Name == reserved.DevMesh || ofContainers.MatchString(a.Name)
}

// Host implements lan.Kernel.
func (k *Kernel) Host() (lan.Host, error) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.changes.Changed() || k.host == nil {
		h, err := readHost()
		if k.host = nil; err != nil {
			return h, err
		}
		k.host = &h
	}
	return *k.host, nil
}

func readHost() (out lan.Host, _ error) {
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return out, fmt.Errorf("list devices: %w", err)
	}
	addrs, err := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(nil, unix.AF_UNSPEC) })
	if err != nil {
		return out, fmt.Errorf("list addresses: %w", err)
	}
	byIndex, on := map[int]netlink.Link{}, map[int][]netip.Prefix{}
	for _, l := range links {
		byIndex[l.Attrs().Index] = l
	}
	for _, a := range addrs {
		p := prefixOf(a.IPNet)
		out.Addrs = append(out.Addrs, p.Addr())
		if p.Addr().Is4() || a.Flags&(unix.IFA_F_TENTATIVE|unix.IFA_F_TEMPORARY) == 0 { // the others can't be a route's source for long
			on[a.LinkIndex] = append(on[a.LinkIndex], p)
			if l := byIndex[a.LinkIndex]; l != nil && p.Addr().IsGlobalUnicast() && !isInner(l.Attrs()) && !isFloating(p, l) {
				out.Own = append(out.Own, p)
			}
		}
	}
	slices.SortFunc(out.Own, netip.Prefix.Compare)
	for _, l := range links {
		const linked = unix.IFF_UP | unix.IFF_LOWER_UP
		if a := l.Attrs(); canBeParent(l, byIndex) {
			out.Devices = append(out.Devices, lan.HostDevice{Name: a.Name, Index: a.Index, MAC: a.HardwareAddr.String(), MTU: a.MTU,
				Carrier: a.RawFlags&linked == linked, Addrs: on[a.Index]})
		}
	}
	slices.SortFunc(out.Devices, func(a, b lan.HostDevice) int { return cmp.Compare(a.Index, b.Index) })
	return out, nil
}

// read adds this agent's devices in a namespace to some.
func (k *Kernel) read(netns string, to map[lan.Place]lan.Link) error {
	h, err := k.handle(netns)
	if err != nil {
		return err
	}
	all, err := nl.Dump(h.LinkList)
	if err != nil {
		return fmt.Errorf("list devices: %w", err)
	}
	for _, l := range all {
		m, ours := k.markOf(netns, l)
		if !ours {
			continue
		}
		a := l.Attrs()
		found, err := contents(h, l)
		found.Shape, found.Finished, found.MAC, found.MTU = m.Shape, m.finished, a.HardwareAddr.String(), a.MTU
		found.Up = a.Flags&net.FlagUp != 0 && a.Name == m.dev
		if err == nil {
			err = nl.Do(netns, func() error { found.Sysctls = sysctls(a.Name); return nil })
		}
		if err != nil {
			return fmt.Errorf("read device %s: %w", a.Name, err)
		}
		to[lan.Place{Netns: netns, Dev: m.dev}] = found
	}
	return nil
}

// contents reads a device's addresses, and Shoal's routes and neighbours on it.
func contents(h *netlink.Handle, l netlink.Link) (out lan.Link, _ error) {
	index := l.Attrs().Index
	addrs, err := nl.Dump(func() ([]netlink.Addr, error) { return h.AddrList(l, unix.AF_UNSPEC) })
	if err != nil {
		return out, err
	}
	for _, a := range addrs {
		if p := prefixOf(a.IPNet); p.Addr().Is4() || !p.Addr().IsLinkLocalUnicast() && a.Flags&unix.IFA_F_PERMANENT != 0 {
			out.Addrs = append(out.Addrs, p)
		}
	}
	out.Neighs = map[netip.Addr]string{}
	for _, family := range []int{unix.AF_INET, unix.AF_INET6} {
		routes, err := nl.Dump(func() ([]netlink.Route, error) {
			return h.RouteListFiltered(family, &netlink.Route{LinkIndex: index, Protocol: reserved.ProtoLAN},
				netlink.RT_FILTER_OIF|netlink.RT_FILTER_PROTOCOL)
		})
		if err != nil {
			return out, err
		}
		for _, r := range routes {
			if r.Family == family { // a kernel without IPv6 answers with all families
				out.Routes = append(out.Routes, routeOf(r))
			}
		}
		neighs, err := nl.Dump(func() ([]netlink.Neigh, error) { return h.NeighList(index, family) })
		if err != nil {
			return out, err
		}
		for _, n := range neighs {
			if n.State == netlink.NUD_PERMANENT {
				out.Neighs[addrOf(n.IP)] = n.HardwareAddr.String()
			}
		}
	}
	return out, nil
}

func routeOf(r netlink.Route) lan.Route {
	out := lan.Route{Via: addrOf(r.Gw), Src: addrOf(r.Src), Metric: r.Priority}
	switch {
	case r.Dst != nil && !r.Dst.IP.IsUnspecified():
		out.Dst = prefixOf(r.Dst)
	case r.Family == unix.AF_INET6:
		out.Dst = netip.PrefixFrom(netip.IPv6Unspecified(), 0)
	default:
		out.Dst = netip.PrefixFrom(netip.IPv4Unspecified(), 0)
	}
	return out
}

// sysctlFile returns the file of one of lan.Settings. nl.Sysctl would misread the dot of a VLAN's name.
func sysctlFile(dev, setting string) string {
	family, name, _ := strings.Cut(setting, "/")
	return fmt.Sprintf("/proc/sys/net/%s/conf/%s/%s", family, dev, name)
}

// sysctls reads those of a device in the thread's namespace.
func sysctls(dev string) map[string]string {
	out := map[string]string{}
	for _, name := range lan.Settings {
		if b, err := os.ReadFile(sysctlFile(dev, name)); err == nil {
			out[name] = strings.TrimSpace(string(b))
		}
	}
	return out
}

func addrOf(ip net.IP) netip.Addr {
	a, _ := netip.AddrFromSlice(ip)
	return a.Unmap()
}

func prefixOf(n *net.IPNet) netip.Prefix {
	bits, _ := n.Mask.Size()
	return netip.PrefixFrom(addrOf(n.IP), bits)
}

func ipNet(p netip.Prefix) *net.IPNet {
	return &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}
}
