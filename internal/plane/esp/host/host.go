// Package host is package esp in the kernel of this machine, in the agent's network namespace.
package host

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync/atomic"

	"github.com/vishvananda/netlink"
	vnl "github.com/vishvananda/netlink/nl"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/esp"
)

// Kernel implements esp.Kernel.
type Kernel struct {
	Instance string

	keyed atomic.Bool // it has installed a state
}

// settings are those that the device needs. Folded packets are of IPv6, and the kernel looks up a route for each.
var settings = [][2]string{
	{"net.ipv6.conf." + reserved.DevESP + ".addr_gen_mode", "1"},
	{"net.ipv6.conf." + reserved.DevESP + ".disable_ipv6", "0"},
}

func (k *Kernel) alias() string { return "shoal " + k.Instance + " esp" }

// device returns the xfrm device, or nil. One without an alias was left half made.
func (k *Kernel) device() (netlink.Link, error) {
	l, err := netlink.LinkByName(reserved.DevESP)
	if _, absent := errors.AsType[netlink.LinkNotFoundError](err); absent {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read device %s: %w", reserved.DevESP, err)
	}
	x, ok := l.(*netlink.Xfrmi)
	if !ok || x.Ifid != reserved.IDESP {
		return nil, fmt.Errorf("another program has a device named %s: remove it", reserved.DevESP)
	}
	if x.Alias != "" && x.Alias != k.alias() {
		return nil, fmt.Errorf("device %s belongs to another agent on this machine", reserved.DevESP)
	}
	return l, nil
}

// Used implements esp.Kernel.
func (k *Kernel) Used() bool {
	l, _ := k.device() // one that can't be read isn't ours
	return l != nil
}

// Read implements esp.Kernel.
func (k *Kernel) Read() (h esp.Have, err error) {
	l, err := k.device()
	if err != nil {
		return h, err
	}
	if l != nil {
		err = readDevice(&h, l)
	}
	return h, errors.Join(err, readStates(&h), readPolicies(&h))
}

func readDevice(h *esp.Have, l netlink.Link) error {
	a := l.Attrs()
	h.Index, h.Device = a.Index, esp.Device{MTU: a.MTU, Unfit: a.Flags&net.FlagUp == 0 || a.Alias == ""}
	h.Device.Splits = nl.NoOffload(l) && nl.CheckNoOffload(l) == nil
	for _, s := range settings {
		value, _ := nl.Sysctl(s[0]) // what can't be read is set, and that says why
		h.Device.Unfit = h.Device.Unfit || value != s[1]
	}
	addrs, err := nl.ListAddrs(a.Index)
	if err != nil {
		return fmt.Errorf("list the addresses of device %s: %w", a.Name, err)
	}
	for _, addr := range addrs {
		if addr.Addr().Is4() {
			h.Addrs = append(h.Addrs, addr.Addr())
		}
	}
	routes, err := nl.ListRoutes(nl.RouteFilter{Dev: a.Index, Protocol: reserved.ProtoESP}, nil)
	if err != nil {
		return fmt.Errorf("list the routes by device %s: %w", a.Name, err)
	}
	for _, r := range routes {
		h.Routes = append(h.Routes, esp.Route{Dst: r.Dst.Addr(), Src: r.Src})
	}
	return nil
}

// Apply implements esp.Kernel.
func (k *Kernel) Apply(op esp.Op) error {
	err := k.apply(op)
	if op.Remove && nl.Absent(err) {
		return nil
	}
	return err
}

func (k *Kernel) apply(op esp.Op) error {
	switch t := op.Target.(type) {
	case esp.State:
		return netlink.XfrmStateDel(xfrmState(t))
	case esp.Policy:
		if op.Remove {
			return netlink.XfrmPolicyDel(xfrmPolicy(t))
		}
		return netlink.XfrmPolicyUpdate(xfrmPolicy(t))
	}
	l, err := k.device()
	if err != nil || l == nil && op.Remove {
		return err
	}
	if d, ok := op.Target.(esp.Device); ok && !op.Remove {
		return k.putDevice(l, d)
	}
	if l == nil {
		return fmt.Errorf("device %s is missing", reserved.DevESP)
	}
	switch t := op.Target.(type) {
	case esp.Leased:
		return nl.ChangeAddr(func() error { return lease(l, t.Addr, op.Remove) })
	case esp.Route:
		if op.Remove {
			return netlink.RouteDel(&netlink.Route{
				LinkIndex: l.Attrs().Index, Dst: netlink.NewIPNet(t.Dst.AsSlice()), Protocol: reserved.ProtoESP, Scope: unix.RT_SCOPE_NOWHERE,
			})
		}
		return putRoute(l, t)
	}
	return netlink.LinkDel(l)
}

// putDevice makes the device if l is nil, and gives it its settings before it is up.
func (k *Kernel) putDevice(l netlink.Link, d esp.Device) error {
	if l == nil {
		l = newDevice()
		if err := netlink.LinkAdd(l); err != nil {
			return err
		}
	}
	err := errors.Join(netlink.LinkSetAlias(l, k.alias()), netlink.LinkSetMTU(l, d.MTU), nl.SetNoOffload(l, d.Splits))
	for _, s := range settings {
		err = errors.Join(err, nl.SetSysctl(s[0], s[1]))
	}
	if err != nil {
		return err
	}
	return netlink.LinkSetUp(l)
}

func newDevice() netlink.Link {
	a := netlink.NewLinkAttrs()
	a.Name = reserved.DevESP
	return &netlink.Xfrmi{LinkAttrs: a, Ifid: reserved.IDESP}
}

var leaseSeconds = uint32(esp.Lease.Seconds())

func lease(l netlink.Link, addr netip.Addr, remove bool) error {
	a := &netlink.Addr{IPNet: netlink.NewIPNet(addr.AsSlice()), Broadcast: net.IPv4zero}
	if remove {
		return netlink.AddrDel(l, a)
	}
	a.Scope, a.ValidLft, a.PreferedLft = unix.RT_SCOPE_LINK, int(leaseSeconds), int(leaseSeconds)
	return netlink.AddrReplace(l, a)
}

// putRoute writes the request itself, because the library lacks a route's expiry.
func putRoute(l netlink.Link, r esp.Route) error {
	req := vnl.NewNetlinkRequest(unix.RTM_NEWROUTE, unix.NLM_F_CREATE|unix.NLM_F_REPLACE|unix.NLM_F_ACK)
	msg := vnl.NewRtMsg()
	msg.Family, msg.Dst_len, msg.Protocol, msg.Scope = unix.AF_INET, 32, reserved.ProtoESP, unix.RT_SCOPE_LINK
	req.AddData(msg)
	req.AddData(vnl.NewRtAttr(unix.RTA_DST, r.Dst.AsSlice()))
	req.AddData(vnl.NewRtAttr(unix.RTA_PREFSRC, r.Src.AsSlice()))
	req.AddData(vnl.NewRtAttr(unix.RTA_OIF, vnl.Uint32Attr(uint32(l.Attrs().Index)))) //nolint:gosec // an index is positive
	if r.Dst.Is6() {
		msg.Family, msg.Dst_len = unix.AF_INET6, 128
		req.AddData(vnl.NewRtAttr(unix.RTA_EXPIRES, vnl.Uint32Attr(leaseSeconds)))
	}
	_, err := req.Execute(unix.NETLINK_ROUTE, 0)
	return err
}

// Cleanup removes the device, the states and the policies.
func (k *Kernel) Cleanup() error {
	if !k.Used() && !k.keyed.Load() {
		return nil
	}
	h, err := k.Read()
	err = errors.Join(err, k.Apply(esp.Op{Remove: true, Target: esp.Device{}}), k.removeStates(h))
	for _, p := range h.Policies {
		err = errors.Join(err, k.Apply(esp.Op{Remove: true, Target: p}))
	}
	return err
}

func (k *Kernel) removeStates(h esp.Have) (err error) {
	for s := range h.States {
		err = errors.Join(err, k.Apply(esp.Op{Remove: true, Target: s}))
	}
	return err
}
