package vxlan

import (
	"fmt"
	"maps"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/overlay"
)

// readAll reads the links, or the addresses and routes, of all devices of a namespace.
func (d *Dataplane) readAll(w *wants, p *place, s *space, changed nl.Kind, stamp nl.Stamp) error {
	if changed&nl.Links != 0 {
		list, err := nl.Dump(s.h.LinkList)
		if err != nil {
			return fmt.Errorf("list devices: %w", err)
		}
		p.links, p.byIndex = map[string]netlink.Link{}, map[int]netlink.Link{}
		for _, l := range list {
			p.links[l.Attrs().Name], p.byIndex[l.Attrs().Index] = l, l
		}
	}
	if changed&nl.Addrs == 0 {
		return nil
	}
	return d.do(w.ns, func() error {
		addrs, err := nl.ListAddrs(0)
		if err != nil {
			return fmt.Errorf("list addresses: %w", err)
		}
		if w.network != "" {
			return d.readNetworkRoutes(w, p, addrs, stamp)
		}
		p.addrs, p.routes = libraryAddrs(addrs), nil
		if w.foreign { // it may have the routes of a whole Internet
			p.routes, err = nl.ListRoutes(nl.RouteFilter{Protocol: overlay.RouteProtocol}, nil)
		} else if w.task != "" {
			p.routes, err = nl.ListRoutes(nl.RouteFilter{}, nil)
		}
		if err != nil {
			return fmt.Errorf("list routes: %w", err)
		}
		return nil
	})
}

// readNetworkRoutes reads the routes of a network's namespace, within do. It keeps neither the address nor the route
// of a virtual IP that has both.
func (d *Dataplane) readNetworkRoutes(w *wants, p *place, addrs []nl.Addr, stamp nl.Stamp) error {
	routed := map[netip.Addr]bool{} // has all virtual IPs
	for i := range addrs {
		if w.isVIP(&addrs[i]) {
			routed[addrs[i].Addr()] = false
		}
	}
	ofVIP := func(r *nl.RouteFields) bool {
		_, vip := routed[r.Dst.Addr()]
		return vip && isLocal(r)
	}
	vx := p.vxlan()
	routes, err := nl.ListRoutes(nl.RouteFilter{}, func(r *nl.RouteFields) bool { return isFar(r, vx) || ofVIP(r) })
	if err != nil {
		return fmt.Errorf("list routes: %w", err)
	}
	changing := d.changingVIPs(w, p, stamp)
	var far []*nl.RouteFields
	p.routes, p.vips = nil, len(routed)
	for i := range routes {
		switch r := &routes[i].RouteFields; {
		case isFar(r, vx):
			far = append(far, r)
		case ofVIP(r):
			routed[r.Dst.Addr()] = true
		case !isIngress(r) && (!isLocal(r) || !changing(r.Dst.Addr())):
			p.routes = append(p.routes, routes[i])
		}
	}
	p.far.replace(&d.far, w.ns, far)
	p.addrs = libraryAddrs(slices.DeleteFunc(addrs, func(a nl.Addr) bool {
		return w.isVIP(&a) && (routed[a.Addr()] || changing(a.Addr()))
	}))
	return nil
}

// changingVIPs returns a function that reports whether package vip may have added or removed an address since a
// stamp. Only its address or only its route may have been read then.
func (d *Dataplane) changingVIPs(w *wants, p *place, since nl.Stamp) func(netip.Addr) bool {
	now, ok := d.cfg.Notices.At(d.real(w.ns), "")
	events, logged := now.Events(since)
	if ok && !logged {
		p.again |= nl.Addrs
		return func(a netip.Addr) bool { return !a.IsLoopback() && !slices.Contains(w.onLo, a) }
	}
	changed := map[netip.Addr]bool{}
	for _, e := range events {
		if e.Addr != nil && w.isVIP(e.Addr) {
			changed[e.Addr.Addr()] = true
		}
	}
	return func(a netip.Addr) bool { return changed[a] }
}

// readDevices reads some devices of a network's namespace again.
func (d *Dataplane) readDevices(w *wants, p *place, s *space, only *devices) error {
	if !only.changed {
		return nil
	}
	if err := p.readLinks(s, only.links); err != nil {
		return err
	}
	maps.Copy(only.addrs, only.links)
	return d.do(w.ns, func() error {
		for dev := range only.addrs {
			addrs, err := nl.ListAddrs(dev)
			if err != nil {
				return fmt.Errorf("list addresses: %w", err)
			}
			p.addrs = slices.DeleteFunc(p.addrs, func(a netlink.Addr) bool { return a.LinkIndex == dev })
			p.addrs = append(p.addrs, libraryAddrs(addrs)...)
		}
		for dev := range only.routes {
			p.routes = slices.DeleteFunc(p.routes, func(r nl.Route) bool { return r.Dev == dev })
			if p.byIndex[dev] == nil {
				continue
			}
			routes, err := nl.ListRoutes(nl.RouteFilter{Dev: dev}, nil)
			if err != nil {
				return fmt.Errorf("list routes: %w", err)
			}
			p.routes = append(p.routes, routes...)
		}
		return nil
	})
}

// readLinks reads the links with some indices, and adds to these the ones that p.named lists.
func (p *place) readLinks(s *space, indices map[int]bool) error {
	for name := range p.named {
		if l := p.links[name]; l != nil { // a new one has sent a notice
			indices[l.Attrs().Index] = true
		}
	}
	for i := range indices {
		if l := p.byIndex[i]; l != nil {
			delete(p.links, l.Attrs().Name)
			delete(p.byIndex, i)
		}
	}
	for i := range indices {
		l, err := s.h.LinkByIndex(i)
		if nl.Absent(err) {
			continue
		} else if err != nil {
			return fmt.Errorf("read device %d: %w", i, err)
		}
		p.links[l.Attrs().Name], p.byIndex[i] = l, l
	}
	return nil
}

func libraryAddrs(addrs []nl.Addr) []netlink.Addr {
	out := make([]netlink.Addr, len(addrs))
	for i, a := range addrs {
		out[i] = netlink.Addr{IPNet: ipNet(a.Prefix), Label: a.Label, LinkIndex: a.Dev, Flags: int(a.Flags), Scope: int(a.Scope)}
		out[i].Broadcast = a.Broadcast.AsSlice()
	}
	return out
}
