package tc

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/features"
	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// foldEnds is the name of a map in bpf/fold.h.
const foldEnds = "fold_ends"

// tunnelKinds are the kinds of devices that encrypt.
var tunnelKinds = []string{"wireguard", "tuntap", "xfrm"}

// hasXfrm reports whether programs can read a packet's xfrm state.
var hasXfrm = sync.OnceValue(func() bool { return features.HaveProgramHelper(ebpf.SchedCLS, asm.FnSkbGetXfrmState) == nil })

// tunnel is one of the node's devices for WireGuard or ESP. Its filters are only those of the fast path.
type tunnel struct {
	device
	addr    netip.Addr // the node's inside
	foreign bool       // it has other filters, or a qdisc that can't take the programs
	meter   string     // names a chain of the host that has to see each VXLAN packet there
}

// is reports whether the host's rules treat two readings alike.
func (t tunnel) is(other tunnel) bool {
	return t.Attrs().Index == other.Attrs().Index && t.addr == other.addr
}

// obstacle says why folded packets would give another result than VXLAN, or returns "".
func (t tunnel) obstacle() string {
	if t.foreign {
		return "device " + t.Attrs().Name + " has other filters"
	}
	return t.meter
}

// readTunnels reads the WireGuard devices of an instance. It must be called in the host's namespace.
func readTunnels(instance string, links []netlink.Link) ([]tunnel, error) {
	links = slices.DeleteFunc(slices.Clone(links), func(l netlink.Link) bool {
		a := l.Attrs()
		named := a.Name == reserved.DevMesh || strings.HasPrefix(a.Name, reserved.DevWireGuard)
		return !named || !slices.Contains(tunnelKinds, l.Type()) || !strings.HasPrefix(a.Alias, "shoal "+instance+" ")
	})
	if len(links) == 0 {
		return nil, nil
	}
	devices, err := readFilters(links)
	if err != nil {
		return nil, err
	}
	var all []tunnel
	for _, d := range devices {
		qdiscs, qerr := nl.Dump(func() ([]netlink.Qdisc, error) { return netlink.QdiscList(d.Link) })
		addrs, aerr := nl.Dump(func() ([]netlink.Addr, error) { return netlink.AddrList(d.Link, netlink.FAMILY_V4) })
		if err := cmp.Or(qerr, aerr); err != nil {
			return nil, fmt.Errorf("read device %s: %w", d.Attrs().Name, err)
		}
		t := tunnel{device: device{Link: d.Link}, addr: netip.IPv4Unspecified()}
		t.foreign = slices.ContainsFunc(qdiscs, func(q netlink.Qdisc) bool { return q.Type() == "ingress" })
		for _, f := range d.filters {
			if b, ok := f.(*netlink.BpfFilter); ok && strings.HasPrefix(b.Name, reserved.FastPath+"-") {
				t.filters = append(t.filters, f)
			} else {
				t.foreign = true
			}
		}
		if len(addrs) > 0 {
			t.addr, _ = netip.AddrFromSlice(addrs[0].IP.To4())
		}
		all = append(all, t)
	}
	return all, nil
}

// observeTunnels reports whether the WireGuard devices have the right programs, and why no packet may be folded for one.
// port is VXLAN's, or 0 if no network folds its packets.
func (d *Dataplane) observeTunnels(port uint16) (right bool, why string, err error) {
	d.foldPort = port
	if port != 0 && len(d.host.tunnels) > 0 {
		if err := nl.Do(d.cfg.Host, d.findMeters); err != nil {
			for i := range d.host.tunnels {
				d.host.tunnels[i].meter = unreadable(err).send
			}
			d.host.tunnelRules = nft.RulesWatch{}
		}
		why = d.treatment()
	}
	right = true
	for _, t := range d.host.tunnels {
		c, sides, err := d.planTunnel(t)
		if err != nil {
			return false, "", err
		}
		right = right && t.has(c.name(reserved.FastPath), sides)
		if port != 0 {
			why = cmp.Or(t.obstacle(), why)
		}
	}
	return right, why, nil
}

// findMeters reads the host's rules if they may have changed. It must be called in the host's namespace.
func (d *Dataplane) findMeters() error {
	rules, err := d.host.tunnelRules.Changed()
	if rules == nil {
		return err
	}
	for i := range d.host.tunnels {
		t := &d.host.tunnels[i]
		name := t.Attrs().Name
		sent, received := rules.TunnelMeters(netip.AddrPortFrom(t.addr, d.foldPort), name, t.Attrs().Index)
		t.meter = cmp.Or(rules.DeviceFilter(nft.Egress, name), rules.DeviceFilter(nft.Ingress, name), sent, received)
	}
	return nil
}

// planTunnel returns the constants of a device's programs, and the sides that should have one. With a meter, the device
// still delivers what is on its way. The other nodes then get no replies, and return to VXLAN.
func (d *Dataplane) planTunnel(t tunnel) (c constants, sides []uint32, err error) {
	if d.foldPort == 0 || t.foreign {
		return c, nil, nil
	}
	c, err = baseConstants()
	c.maySend, c.owner, c.esp = t.meter == "", d.id, t.Type() == "xfrm"
	return c, []uint32{ingress, egress}, err
}

// setTunnels gives the WireGuard devices their programs, or removes these.
func (d *Dataplane) setTunnels() error {
	var errs []error
	for _, t := range d.host.tunnels {
		c, sides, err := d.planTunnel(t)
		if err != nil {
			return err
		}
		ps, of := d.programs(c), map[uint32]string{ingress: progInWG, egress: progLearnWG}
		errs = append(errs, nl.Do(d.cfg.Host, func() error {
			return t.set(c.name(reserved.FastPath), sides, func(side uint32) (*ebpf.Program, error) { return ps.get(of[side]) })
		}))
		ps.close()
	}
	return errors.Join(errs...)
}

// LeaveWireGuard removes the programs that an earlier agent has left on an instance's WireGuard devices. It is for an
// agent without the fast path.
func LeaveWireGuard(instance string) error {
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return fmt.Errorf("list devices: %w", err)
	}
	tunnels, err := readTunnels(instance, links)
	for _, t := range tunnels {
		err = errors.Join(err, t.clear(ingress), t.clear(egress))
	}
	return err
}

// foldEnd returns the device that the plan's folded packets should arrive by, or 0.
func (p plan) foldEnd() uint32 {
	if !p.folds {
		return 0
	}
	return uint32(p.outPeer)
}

// unfoldsTo returns the device that the programs give a network's folded packets to, or 0.
func (d *Dataplane) unfoldsTo(vni uint32) (index uint32) {
	if m := d.maps[foldEnds]; m == nil || m.Lookup(vni, &index) != nil {
		return 0
	}
	return index
}

// unfold has the programs deliver the folded packets of the plan's network, or refuse them.
func (d *Dataplane) unfold(p plan) (err error) {
	switch m := d.maps[foldEnds]; {
	case m == nil || d.unfoldsTo(p.vni) == p.foldEnd():
	case p.folds:
		err = m.Put(p.vni, p.foldEnd())
	default:
		err = m.Delete(p.vni)
	}
	if err != nil {
		return fmt.Errorf("set the device of folded packets: %w", err)
	}
	return nil
}

// forgetFoldEnds removes the entries of networks that are gone, by the VNIs of those that aren't.
func (d *Dataplane) forgetFoldEnds(present map[uint32]bool) {
	m := d.maps[foldEnds]
	if m == nil {
		return
	}
	var vni, index uint32
	for all := m.Iterate(); all.Next(&vni, &index); {
		if !present[vni] {
			_ = m.Delete(vni) // the next pass tries again
		}
	}
}
