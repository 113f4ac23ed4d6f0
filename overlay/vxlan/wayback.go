package vxlan

import (
	"errors"
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/overlay"
	"github.com/shoalnet/shoal/spec"
)

// isWayBack reports whether a rule or route of a task belongs to an overlay.WayBack.
func isWayBack(protocol uint8, table int) bool {
	return protocol == overlay.RouteProtocol && table&^0xffff == reserved.TableReplies
}

// isWayBackRule also checks what the rule selects, so that a changed one counts as a stray.
func isWayBackRule(r netlink.Rule) bool {
	src := r.Src
	r.Src = nil
	return isWayBack(r.Protocol, r.Table) && r.Priority == reserved.RuleReplies && src != nil && plain(r)
}

// reportWaysBack adds those of a task's namespace to what there is.
func (p *place) reportWaysBack(have *overlay.State, netns string) {
	add := func(table int, v6 bool, set func(*overlay.WayBack)) {
		o := overlay.WayBack{Netns: netns, Table: table, V6: v6}
		if known, ok := have.Get(o.Key()).(overlay.WayBack); ok {
			o = known
		}
		set(&o)
		have.Add(o)
	}
	for _, r := range p.rules {
		if isWayBackRule(r) {
			add(r.Table, r.Family == unix.AF_INET6, func(o *overlay.WayBack) { o.Addr = addrOf(r.Src.IP) })
		}
	}
	for _, r := range p.routes {
		if isWayBack(r.Protocol, r.Table) {
			add(r.Table, r.Dst.Addr().Is6(), func(o *overlay.WayBack) { o.Dev = p.name(r.Dev) })
		}
	}
}

// wayBackParts returns the rule without a source, and the route without a next hop.
func wayBackParts(o overlay.WayBack) (*netlink.Rule, *netlink.Route) {
	all := netip.IPv4Unspecified()
	if o.V6 {
		all = netip.IPv6Unspecified()
	}
	rule := netlink.NewRule()
	rule.Family, rule.Priority, rule.Table, rule.Protocol = family(all), reserved.RuleReplies, o.Table, overlay.RouteProtocol
	return rule, &netlink.Route{Dst: ipNet(netip.PrefixFrom(all, 0)), Family: family(all), Table: o.Table,
		Protocol: overlay.RouteProtocol}
}

func (d *Dataplane) putWayBack(o overlay.WayBack, have overlay.Object) error {
	if was, ok := have.(overlay.WayBack); ok && was.Addr.IsValid() && was.Addr != o.Addr {
		if err := d.delWayBack(was); err != nil {
			return err
		}
	}
	s, err := d.in(o.Netns)
	if err != nil {
		return err
	}
	rule, route := wayBackParts(o)
	if route.LinkIndex, err = s.dev(o.Dev); err != nil {
		return err
	}
	route.Gw, route.Flags = spec.LinkGateway.AsSlice(), int(netlink.FLAG_ONLINK)
	if o.V6 {
		route.Gw, route.Flags = overlay.LinkGateway6.AsSlice(), 0
	}
	if err := s.h.RouteReplace(route); err != nil {
		return fmt.Errorf("add %s: %w", o, err)
	}
	rule.Src = ipNet(netip.PrefixFrom(o.Addr, o.Addr.BitLen()))
	if err := s.h.RuleAdd(rule); err != nil && !nl.Exists(err) {
		return fmt.Errorf("add the rule for %s: %w", o, err)
	}
	return nil
}

func (d *Dataplane) delWayBack(o overlay.WayBack) error {
	s, err := d.in(o.Netns)
	if err != nil {
		return err
	}
	rule, route := wayBackParts(o)
	var errs []error
	for _, err := range []error{s.h.RuleDel(rule), s.h.RouteDel(route)} {
		if !nl.Absent(err) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
