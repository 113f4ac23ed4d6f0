package tc

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/cilium/ebpf"
	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// place is what a namespace has to do with the programs.
type place struct {
	constants
	devices  []device // the egress link and the device of plain TCP first, then tasks' veths, and the VXLAN device last
	outPeer  int      // index of the host's end of the egress link
	plainDev int      // index of the device of plain TCP, if it is up
	sysctl   string   // one that isn't as in sysctls
}

// others returns the programs of the fast path whose filters don't have a name.
func (p place) others(name string) (ids []ebpf.ProgramID) {
	for _, d := range p.devices {
		for _, f := range d.filters {
			if b, ok := f.(*netlink.BpfFilter); ok && strings.HasPrefix(b.Name, reserved.FastPath+"-") && b.Name != name {
				ids = append(ids, ebpf.ProgramID(b.Id))
			}
		}
	}
	slices.Sort(ids)
	return slices.Compact(ids)
}

// reread returns what a network's namespace has. It reads only the devices that the kernel has sent notices of.
func (d *Dataplane) reread(netns string, now time.Time) (reading, error) {
	stamp, ok := d.cfg.Notices.At(netns, "")
	r, was := d.read[netns]
	delete(d.read, netns)
	events, logged := stamp.Events(r.stamp)
	changed := map[int]bool{}
	for _, e := range events {
		if e.Kind&(nl.Links|nl.Qdiscs) != 0 {
			changed[e.Dev] = true
		}
	}
	var err error
	if !ok || !was || !logged || changed[0] || !now.Before(r.due) {
		r = reading{due: nl.NextSweep(now, 0)}
		err = nl.Do(netns, func() (err error) { r.place, err = look(); return err })
	} else if len(changed) > 0 {
		err = nl.Do(netns, func() (err error) { r.place, err = r.place.lookAgain(changed); return err })
	}
	if err != nil {
		return reading{}, err
	}
	r.stamp = stamp
	d.read[netns] = r
	return r, nil
}

// look reads a namespace; there is no VXLAN device if place.vxlan is 0.
func look() (place, error) {
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return place{}, fmt.Errorf("list devices: %w", err)
	}
	return placeWith(nil, links)
}

// lookAgain is look of a namespace in which only the devices with some indices have changed.
func (p place) lookAgain(changed map[int]bool) (place, error) {
	var links []netlink.Link
	for i := range changed {
		l, err := netlink.LinkByIndex(i)
		if err == nil {
			links = append(links, l)
		} else if !nl.Absent(err) {
			return p, fmt.Errorf("read device %d: %w", i, err)
		}
	}
	return placeWith(slices.DeleteFunc(slices.Clone(p.devices), func(d device) bool { return changed[d.Attrs().Index] }), links)
}

// Ranks of devices in place.devices.
const (
	rankOther = iota
	rankOut
	rankPlain
	rankTask
	rankVXLAN
)

func rank(l netlink.Link) int {
	switch name := l.Attrs().Name; {
	case name == reserved.DevVXLAN && l.Type() == "vxlan":
		return rankVXLAN
	case name == reserved.DevOut:
		return rankOut
	case name == reserved.DevPlain:
		return rankPlain
	case strings.HasPrefix(name, reserved.DevTask):
		return rankTask
	}
	return rankOther
}

// placeWith reads the settings of a namespace, and the filters of the links that aren't known.
func placeWith(known []device, links []netlink.Link) (p place, err error) {
	if p.constants, err = readConstants(); err != nil {
		return p, err
	}
	for key, value := range sysctls {
		if v, err := nl.Sysctl(key); err != nil || v != value {
			p.sysctl = key
		}
	}
	read, err := readFilters(slices.DeleteFunc(links, func(l netlink.Link) bool { return rank(l) == rankOther }))
	p.devices = append(known, read...)
	slices.SortStableFunc(p.devices, func(a, b device) int { return rank(a.Link) - rank(b.Link) })
	for _, d := range p.devices {
		if v, ok := d.Link.(*netlink.Vxlan); ok && rank(v) == rankVXLAN {
			p.vxlan, p.vni = uint32(v.Index), uint32(v.VxlanId)
		} else if rank(d.Link) == rankOut {
			p.wayOut, p.outPeer = uint32(d.Attrs().Index), d.Attrs().ParentIndex
		} else if rank(d.Link) == rankPlain && d.Attrs().Flags&net.FlagUp != 0 {
			p.plainDev = d.Attrs().Index
		}
	}
	return p, err
}
