package host

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/lan"
	"github.com/shoalnet/shoal/spec"
)

// Put implements lan.Kernel.
func (k *Kernel) Put(at lan.Place, want lan.Link) error {
	h, err := k.handle(at.Netns)
	if err != nil {
		return err
	}
	l, err := k.find(h, at)
	if err != nil {
		return err
	}
	next := mark{dev: at.Dev, Shape: want.Shape}
	if !want.Up {
		if l == nil {
			return nil
		}
		return errors.Join(h.LinkSetAlias(l, next.String()), h.LinkSetDown(l))
	}
	if l != nil {
		if m, _ := k.markOf(at.Netns, l); m.Shape != want.Shape {
			l, err = nil, h.LinkDel(l)
		}
	}
	if l == nil && err == nil {
		l, err = k.create(h, at, next)
	}
	if err == nil {
		err = setUp(h, l, at, want)
	}
	if err == nil {
		err = errors.Join(fill(h, l, want), forgetRouters(h, l, want))
	}
	if next.finished = true; err == nil && l.Attrs().Alias != next.String() {
		err = h.LinkSetAlias(l, next.String())
	}
	return err
}

var _ lan.Neighbours = (*Kernel)(nil)

// AddNeighs implements lan.Neighbours.
func (k *Kernel) AddNeighs(at lan.Place, neighs map[netip.Addr]string) error {
	h, err := k.handle(at.Netns)
	if err != nil {
		return err
	}
	l, err := k.find(h, at)
	if err != nil || l == nil {
		return err
	}
	return addNeighs(h, l.Attrs().Index, neighs)
}

func addNeighs(h *netlink.Handle, index int, neighs map[netip.Addr]string) error {
	for a, mac := range neighs {
		if err := h.NeighSet(neigh(index, a, mac)); err != nil {
			return fmt.Errorf("neighbour %s: %w", a, err)
		}
	}
	return nil
}

// create makes a device under a temporary name, because older kernels look for the name in the parent's namespace.
func (k *Kernel) create(h *netlink.Handle, at lan.Place, m mark) (netlink.Link, error) {
	parent, err := netlink.LinkByName(m.Parent)
	if err != nil {
		return nil, fmt.Errorf("parent device %s: %w", m.Parent, err)
	}
	attrs := netlink.NewLinkAttrs()
	attrs.Name, attrs.ParentIndex = reserved.Device(reserved.DevLAN, k.instance+"/new"), parent.Attrs().Index
	if left, err := h.LinkByName(attrs.Name); err == nil { // by an agent that was killed
		_ = h.LinkDel(left)
	}
	if at.Netns != "" {
		attrs.Namespace = netlink.NsFd(k.held[at.Netns].file)
	}
	switch err := netlink.LinkAdd(device(attrs, m.Shape)); {
	case errors.Is(err, unix.EOPNOTSUPP):
		return nil, fmt.Errorf("this node's kernel has no %s devices: run 'modprobe %s', or use another kernel", m.Kind, module(m.Kind))
	case errors.Is(err, unix.EBUSY):
		return nil, fmt.Errorf("device %s can't have both macvlan and ipvlan devices, and has the other kind: use one driver there", m.Parent)
	case errors.Is(err, unix.EEXIST) && m.Kind == lan.KindVLAN:
		return nil, fmt.Errorf("VLAN %s of %s has a device of another name: make that the parent", m.Mode, m.Parent)
	case err != nil:
		return nil, fmt.Errorf("create a %s device on %s: %w", m.Kind, m.Parent, err)
	}
	l, err := h.LinkByName(attrs.Name)
	if err != nil {
		return nil, err
	}
	return l, h.LinkSetAlias(l, m.String())
}

func module(kind string) string {
	if kind == lan.KindVLAN {
		return "8021q"
	}
	return kind
}

func device(attrs netlink.LinkAttrs, s lan.Shape) netlink.Link {
	switch s.Kind {
	case lan.KindVLAN:
		id, _ := strconv.Atoi(s.Mode)
		return &netlink.Vlan{LinkAttrs: attrs, VlanId: id}
	case spec.DriverIPVLAN:
		flags := map[string]netlink.IPVlanFlag{"private": netlink.IPVLAN_FLAG_PRIVATE, "vepa": netlink.IPVLAN_FLAG_VEPA}
		return &netlink.IPVlan{LinkAttrs: attrs, Mode: netlink.IPVLAN_MODE_L2, Flag: flags[s.Mode]}
	}
	modes := map[string]netlink.MacvlanMode{
		spec.LANBridge: netlink.MACVLAN_MODE_BRIDGE, "private": netlink.MACVLAN_MODE_PRIVATE, "vepa": netlink.MACVLAN_MODE_VEPA,
	}
	return &netlink.Macvlan{LinkAttrs: attrs, Mode: modes[s.Mode]}
}

// setUp gives a device its name and settings, and switches it on.
func setUp(h *netlink.Handle, l netlink.Link, at lan.Place, want lan.Link) error {
	a := l.Attrs()
	if a.Name != at.Dev {
		if err := errors.Join(h.LinkSetDown(l), h.LinkSetName(l, at.Dev)); err != nil {
			return fmt.Errorf("name the device %s: %w", at.Dev, err)
		}
	}
	if mac, err := net.ParseMAC(want.MAC); err == nil && a.HardwareAddr.String() != want.MAC {
		if err := h.LinkSetHardwareAddr(l, mac); err != nil {
			return fmt.Errorf("MAC address %s on %s: %w", mac, want.Parent, err)
		}
	}
	if want.MTU != 0 && a.MTU != want.MTU {
		if err := h.LinkSetMTU(l, want.MTU); err != nil {
			return fmt.Errorf("MTU %d: %w: raise that of %s", want.MTU, err, want.Parent)
		}
	}
	if err := nl.Do(at.Netns, func() error {
		have := sysctls(at.Dev)
		for _, name := range lan.Settings {
			if is, exists := have[name]; exists && want.Sysctls[name] != "" && is != want.Sysctls[name] {
				if err := os.WriteFile(sysctlFile(at.Dev, name), []byte(want.Sysctls[name]), 0o600); err != nil {
					return err
				}
			}
		}
		return nil
	}); err != nil {
		return err
	}
	if err := h.LinkSetUp(l); errors.Is(err, unix.EADDRINUSE) {
		return fmt.Errorf("another device on %s has the MAC address %s", want.Parent, want.MAC)
	} else if err != nil {
		return fmt.Errorf("switch on device %s: %w", at.Dev, err)
	}
	return nil
}

// fill gives a device its addresses, neighbours and routes, and takes others away.
func fill(h *netlink.Handle, l netlink.Link, want lan.Link) error {
	have, err := contents(h, l)
	if err != nil {
		return err
	}
	index := l.Attrs().Index
	var errs []error
	note := func(what any, err error) {
		if err != nil && !nl.Absent(err) && !nl.NoRoute(err) {
			errs = append(errs, fmt.Errorf("remove %v: %w", what, err))
		}
	}
	for _, r := range have.Routes {
		if !slices.Contains(want.Routes, r) {
			note("the route to "+r.Dst.String(), h.RouteDel(route(index, r)))
		}
	}
	for a := range have.Neighs {
		if want.Neighs[a] == "" {
			note(a, h.NeighDel(neigh(index, a, have.Neighs[a])))
		}
	}
	for _, p := range have.Addrs {
		if !slices.Contains(want.Addrs, p) {
			note(p, h.AddrDel(l, &netlink.Addr{IPNet: ipNet(p)}))
		}
	}
	// The kernel removes routes and neighbours with an address, so all are put.
	for _, p := range want.Addrs {
		if err := h.AddrReplace(l, &netlink.Addr{IPNet: ipNet(p), Flags: unix.IFA_F_NODAD | unix.IFA_F_NOPREFIXROUTE}); err != nil {
			return fmt.Errorf("address %s: %w", p, err)
		}
	}
	if err := addNeighs(h, index, want.Neighs); err != nil {
		return err
	}
	for _, r := range want.Routes {
		if err := h.RouteReplace(route(index, r)); err != nil {
			return fmt.Errorf("route to %s: %w", r.Dst, err)
		}
	}
	return errors.Join(errs...)
}

// forgetRouters removes the routes through routers that a device has learned before its settings rejected them. The kernel
// would keep these routes until they expire.
func forgetRouters(h *netlink.Handle, l netlink.Link, want lan.Link) error {
	routes, err := nl.Dump(func() ([]netlink.Route, error) { return h.RouteList(l, unix.AF_INET6) })
	for _, r := range routes {
		if r.Protocol != unix.RTPROT_RA || r.Gw == nil || !want.RejectsRoute(routeOf(r).Dst) {
			continue
		}
		learned := route(r.LinkIndex, routeOf(r))
		learned.Protocol = r.Protocol
		if wrong := h.RouteDel(learned); wrong != nil && !nl.Absent(wrong) {
			err = fmt.Errorf("remove the router's route to %s: %w", learned.Dst, wrong)
		}
	}
	return err
}

func route(index int, r lan.Route) *netlink.Route {
	out := &netlink.Route{LinkIndex: index, Dst: ipNet(r.Dst), Gw: r.Via.AsSlice(), Src: r.Src.AsSlice(), Priority: r.Metric,
		Protocol: reserved.ProtoLAN}
	if !r.Via.IsValid() && r.Dst.Addr().Is4() {
		out.Scope = netlink.SCOPE_LINK
	}
	return out
}

func neigh(index int, a netip.Addr, mac string) *netlink.Neigh {
	hw, _ := net.ParseMAC(mac)
	return &netlink.Neigh{LinkIndex: index, IP: a.AsSlice(), HardwareAddr: hw, State: netlink.NUD_PERMANENT}
}
