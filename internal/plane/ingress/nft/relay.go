package nft

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
	"github.com/shoalnet/shoal/spec"
)

const (
	// relayAlias marks the device as ours.
	relayAlias = "shoal relay"
	// relayMTU takes what a client's link carries. The underlay fragments what is too big for it, because the
	// client has agreed on the size with the former holder.
	relayMTU = 9000
	// copiesBit is set in the gateway address for copies. It is above all nodes' numbers.
	copiesBit = 0x8000
	// groupBit makes a MAC address a multicast address (IEEE 802), which tells copies from other packets.
	groupBit = 1
)

var relayNets = map[fam]netip.Prefix{false: reserved.RelayNet, true: reserved.RelayNet6}

// gateway returns the address that stands for a node on the relay.
func (f fam) gateway(number int, copies bool) netip.Addr {
	b := relayNets[f].Addr().AsSlice()
	if copies {
		number |= copiesBit
	}
	binary.BigEndian.PutUint16(b[len(b)-2:], uint16(number))
	a, _ := netip.AddrFromSlice(b)
	return a
}

func hopMAC(o ingress.Hop) net.HardwareAddr {
	mac := spec.VTEPMAC(o.Number)
	if o.Copies {
		mac[0] |= groupBit
	}
	return mac
}

// relayFamilies returns IPv4, and IPv6 if the relay carries it.
func relayFamilies(v6 bool) []fam {
	if v6 {
		return families
	}
	return families[:1]
}

// relayLink returns the device, or nil if there is none. A device of that name that isn't ours is an error.
func relayLink() (*netlink.Vxlan, error) {
	l, err := netlink.LinkByName(ingress.RelayDev)
	if nl.Absent(err) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("device %s: %w", ingress.RelayDev, err)
	}
	// The alias is missing if the agent was killed while it made the device.
	if vx, ok := l.(*netlink.Vxlan); ok && (vx.Alias == relayAlias || vx.Alias == "") {
		return vx, nil
	}
	return nil, fmt.Errorf("device %s %w: rename or remove it", ingress.RelayDev, errNotOurs)
}

var errNotOurs = errors.New("is not Shoal's")

// sameTunnel reports whether a device has the properties that can't be changed in place.
func sameTunnel(vx *netlink.Vxlan, o ingress.Relay) bool {
	local := addrOf(vx.SrcAddr)
	return vx.VxlanId == int(o.VNI) && vx.Port == o.Port && !vx.Learning &&
		(local == o.Local || local.IsUnspecified() && !o.Local.IsValid())
}

// relaySettings returns the device's sysctls. Its packets come from clients, to whom the routes lead by other
// devices, so the reverse path filter has to be loose.
func relaySettings(o ingress.Relay) map[string]string {
	out := map[string]string{
		"net.ipv4.conf." + ingress.RelayDev + ".rp_filter":  "2",
		"net.ipv4.conf." + ingress.RelayDev + ".forwarding": "1",
	}
	if o.V6 {
		out["net.ipv6.conf."+ingress.RelayDev+".disable_ipv6"] = "0"
	}
	return out
}

func (f fam) relayRoute(dev int) *netlink.Route {
	p := relayNets[f]
	return &netlink.Route{
		Dst: &net.IPNet{IP: p.Addr().AsSlice(), Mask: net.CIDRMask(p.Bits(), p.Addr().BitLen())}, LinkIndex: dev,
		Scope: netlink.SCOPE_LINK, Protocol: reserved.ProtoFloating, MTU: relayMTU, MTULock: true,
	}
}

// observeRelay reports the device and its neighbours.
func (d *Dataplane) observeRelay(want ingress.State, have *ingress.State) error {
	o, wanted := want.Get(ingress.Relay{}.Key()).(ingress.Relay)
	if !wanted && d.noRelay {
		return nil
	}
	vx, err := relayLink()
	if errors.Is(err, errNotOurs) {
		err = nil // putRelay reports it
	}
	if d.noRelay = vx == nil && err == nil; vx == nil {
		return err
	}
	if vx.Port != o.Port && othersRelay(d.cfg.Instance) {
		return nil
	}
	if o.Fault, err = relayFault(vx, o); err != nil {
		return err
	}
	have.Add(o)
	return observeHops(vx.Index, want, have)
}

// relayFault says how the device differs from o; "": in nothing.
func relayFault(vx *netlink.Vxlan, o ingress.Relay) (string, error) {
	switch {
	case !sameTunnel(vx, o):
		return "it is another tunnel", nil
	case vx.Flags&net.FlagUp == 0:
		return "it is down", nil
	case vx.Alias != relayAlias || vx.MTU != relayMTU || !bytes.Equal(vx.HardwareAddr, spec.VTEPMAC(o.Number)):
		return "its properties differ", nil
	case nl.NoOffload(vx) != o.NoOffload || o.NoOffload && nl.CheckNoOffload(vx) != nil:
		return "its offloads differ", nil
	}
	for key, value := range relaySettings(o) {
		if v, err := nl.Sysctl(key); err != nil || v != value {
			return "sysctl " + key + " differs", nil
		}
	}
	addrs, err := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(vx, unix.AF_INET) })
	if err != nil {
		return "", fmt.Errorf("list addresses: %w", err)
	}
	if !slices.ContainsFunc(addrs, func(a netlink.Addr) bool { return addrOf(a.IP) == fam(false).gateway(0, false) }) {
		return "its address is missing", nil
	}
	for _, f := range relayFamilies(o.V6) {
		rs, err := netlink.RouteGet(f.gateway(1, false).AsSlice())
		if err != nil || len(rs) == 0 || rs[0].LinkIndex != vx.Index {
			return "its route is missing", nil
		}
	}
	return "", nil
}

func neighbours(dev, family int) ([]netlink.Neigh, error) {
	ns, err := nl.Dump(func() ([]netlink.Neigh, error) { return netlink.NeighList(dev, family) })
	if err != nil {
		return nil, fmt.Errorf("list neighbours of %s: %w", ingress.RelayDev, err)
	}
	return ns, nil
}

func observeHops(dev int, want ingress.State, have *ingress.State) error {
	fdb, err := neighbours(dev, unix.AF_BRIDGE)
	if err != nil {
		return err
	}
	all, err := neighbours(dev, unix.AF_UNSPEC)
	if err != nil {
		return err
	}
	for _, e := range fdb {
		if len(e.HardwareAddr) != len(spec.VTEPMAC(0)) {
			continue
		}
		mac := slices.Clone(e.HardwareAddr)
		mac[0] &^= groupBit
		number, ok := nodeOf(mac)
		if !ok {
			continue
		}
		o := ingress.Hop{Number: number, Copies: e.HardwareAddr[0]&groupBit != 0, To: addrOf(e.IP)}
		w, _ := want.Get(o.Key()).(ingress.Hop)
		o.V6 = w.V6
		for _, f := range relayFamilies(o.V6) {
			if !slices.ContainsFunc(all, func(n netlink.Neigh) bool {
				return addrOf(n.IP) == f.gateway(o.Number, o.Copies) && n.State == netlink.NUD_PERMANENT &&
					bytes.Equal(n.HardwareAddr, e.HardwareAddr)
			}) {
				o.Fault = "its neighbour entry is missing"
			}
		}
		have.Add(o)
	}
	return nil
}

func putRelay(instance string, o ingress.Relay) error {
	vx, err := relayLink()
	if err == nil && vx != nil && !sameTunnel(vx, o) {
		if vx.Port != o.Port && othersRelay(instance) {
			return fmt.Errorf("another agent uses device %s: give each agent its own network namespace", ingress.RelayDev)
		}
		vx, err = nil, delRelay()
	}
	if err != nil {
		return err
	}
	if vx == nil {
		vx = &netlink.Vxlan{LinkAttrs: netlink.NewLinkAttrs(), VxlanId: int(o.VNI), SrcAddr: o.Local.AsSlice(), Port: o.Port}
		vx.Name = ingress.RelayDev
		if err := netlink.LinkAdd(vx); err != nil {
			return fmt.Errorf("create device %s with VNI %d on UDP port %d: %w", vx.Name, o.VNI, o.Port, err)
		}
	}
	errs := []error{netlink.LinkSetAlias(vx, relayAlias), netlink.LinkSetMTU(vx, relayMTU), nl.SetNoOffload(vx, o.NoOffload)}
	if mac := spec.VTEPMAC(o.Number); !bytes.Equal(vx.HardwareAddr, mac) {
		errs = append(errs, netlink.LinkSetHardwareAddr(vx, mac))
	}
	for key, value := range relaySettings(o) {
		errs = append(errs, nl.SetSysctl(key, value))
	}
	// Even a loose reverse path filter drops all packets of a device without an address. With the scope host,
	// the kernel never picks this one as a source.
	own := &netlink.Addr{IPNet: hostNet(fam(false).gateway(0, false)), Scope: unix.RT_SCOPE_HOST}
	errs = append(errs, netlink.AddrReplace(vx, own), netlink.LinkSetUp(vx))
	for _, f := range relayFamilies(o.V6) {
		errs = append(errs, netlink.RouteReplace(f.relayRoute(vx.Index)))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("set up device %s: %w", vx.Name, err)
	}
	return nil
}

func delRelay() error {
	vx, err := relayLink()
	if errors.Is(err, errNotOurs) || err == nil && vx == nil {
		return nil
	}
	if err == nil {
		err = netlink.LinkDel(vx)
	}
	return err
}

// hopEntries returns a Hop's forwarding entry, and its neighbour entries.
func hopEntries(o ingress.Hop) (fdb *netlink.Neigh, entries []*netlink.Neigh, err error) {
	vx, err := relayLink()
	if err == nil && vx == nil {
		err = fmt.Errorf("device %s: %w", ingress.RelayDev, fs.ErrNotExist)
	}
	if err != nil {
		return nil, nil, err
	}
	for _, f := range relayFamilies(o.V6) {
		entries = append(entries, &netlink.Neigh{LinkIndex: vx.Index, Family: f.af(), State: netlink.NUD_PERMANENT,
			IP: f.gateway(o.Number, o.Copies).AsSlice(), HardwareAddr: hopMAC(o)})
	}
	return &netlink.Neigh{LinkIndex: vx.Index, Family: unix.AF_BRIDGE, State: netlink.NUD_PERMANENT,
		Flags: netlink.NTF_SELF, IP: o.To.AsSlice(), HardwareAddr: hopMAC(o)}, entries, nil
}

func putHop(o ingress.Hop) error {
	fdb, entries, err := hopEntries(o)
	if err != nil {
		return err
	}
	if o.Copies { // the entry of a multicast address can't be replaced
		all := *fdb
		all.IP = net.IPv4zero.To4()
		_ = netlink.NeighDel(&all)
		err = netlink.NeighAppend(fdb)
	} else {
		err = netlink.NeighSet(fdb)
	}
	for _, n := range entries {
		err = errors.Join(err, netlink.NeighSet(n))
	}
	return err
}

func delHop(o ingress.Hop) error {
	o.V6 = true
	fdb, entries, err := hopEntries(o)
	if err != nil {
		return err
	}
	for _, n := range entries {
		_ = netlink.NeighDel(n) // it may be absent, and leads nowhere without the forwarding entry
	}
	return netlink.NeighDel(fdb)
}
