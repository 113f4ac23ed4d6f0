package nft

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// floatingElems returns the elements that a Floating has, and those that it must not have.
func floatingElems(o ingress.Floating) (there, gone []elem) {
	f, k := famOf(o), o.Addr.AsSlice()
	add := func(wanted bool, e elem) {
		if wanted {
			there = append(there, e)
		} else {
			gone = append(gone, e)
		}
	}
	add(true, elem{set: setFloating, key: k})
	add(o.Serves, elem{set: setServed, key: k})
	add(o.First != 0, elem{set: mapFirst, key: k, val: f.gateway(o.First, false).AsSlice()})
	add(o.Next != 0, elem{set: mapNext, key: k, val: f.gateway(o.Next, false).AsSlice()})
	add(o.Witness != 0, elem{set: mapWitness, key: k, val: f.gateway(o.Witness, true).AsSlice()})
	return there, gone
}

// observeFloating reads the elements of floating addresses in the host's table.
func observeFloating(f fam, t *nft.Table, want ingress.State, have *ingress.State) error {
	sets, err := f.readSets(t, setFloating, setServed, mapFirst, mapNext, mapWitness)
	if err != nil {
		return err
	}
	for k := range sets.keys() {
		o := ingress.Floating{Addr: addrOf([]byte(k))}
		if w, ok := want.Get(o.Key()).(ingress.Floating); ok {
			o = w
		}
		if !sets.match(floatingElems(o)) {
			o.Fault = "its elements differ"
		}
		have.Add(o)
	}
	aliases, err := f.readSets(t, mapAliases)
	for _, e := range aliases[mapAliases] {
		have.Add(ingress.Alias{Link: addrOf(e.key), Addr: addrOf(e.val)})
	}
	return err
}

// checkFloating adds the faults of which the table doesn't tell.
func (d *Dataplane) checkFloating(have *ingress.State) error {
	var all []ingress.Floating
	have.Each(func(o ingress.Object) {
		if o, ok := o.(ingress.Floating); ok && o.Fault == "" {
			all = append(all, o)
		}
	})
	parts := map[fam]map[netip.Addr]int{}
	for _, o := range all {
		f := famOf(o)
		if parts[f] == nil {
			rules, routes, err := f.deliveries()
			if err != nil {
				return err
			}
			parts[f] = map[netip.Addr]int{}
			for _, x := range rules {
				parts[f][addrOf(x.Dst.IP)] |= 1
			}
			for _, x := range routes {
				parts[f][addrOf(x.Dst.IP)] |= 2
			}
		}
		if parts[f][o.Addr] != 3 {
			o.Fault = "its rule or route is missing"
		} else if d.settled[o.Key()] != ingress.Object(o) {
			o.Fault = unsettled
		}
		have.Add(o)
	}
	return nil
}

// unsettled is the fault of an object whose connections this agent hasn't gone through yet.
const unsettled = "its connections are not checked"

// delivery returns the rule and route that deliver marked packets for an address to this node's programs. The
// address itself isn't needed for that, and unlike a route in the table local they don't make the node answer ARP.
func delivery(a netip.Addr) (*netlink.Rule, *netlink.Route) {
	const loopbackIndex = 1
	rule, mask, f := netlink.NewRule(), ^uint32(0), fam(a.Is6())
	rule.Family, rule.Priority, rule.Protocol = f.af(), reserved.RuleFloating, reserved.ProtoFloating
	rule.Dst, rule.Mark, rule.Mask, rule.Table = hostNet(a), reserved.MarkFloating, &mask, reserved.TableFloating
	return rule, &netlink.Route{Dst: hostNet(a), Type: unix.RTN_LOCAL, Scope: unix.RT_SCOPE_HOST,
		LinkIndex: loopbackIndex, Table: reserved.TableFloating, Protocol: reserved.ProtoFloating}
}

// deliveries lists the rules and routes of delivery.
func (f fam) deliveries() ([]netlink.Rule, []netlink.Route, error) {
	rules, err := nl.Dump(func() ([]netlink.Rule, error) { return netlink.RuleList(f.af()) })
	if f.missing(err) {
		return nil, nil, nil
	}
	if err != nil {
		return nil, nil, fmt.Errorf("list rules: %w", err)
	}
	routes, err := nl.Dump(func() ([]netlink.Route, error) {
		return netlink.RouteListFiltered(f.af(), &netlink.Route{Table: reserved.TableFloating, Protocol: reserved.ProtoFloating},
			netlink.RT_FILTER_TABLE|netlink.RT_FILTER_PROTOCOL)
	})
	if err != nil {
		return nil, nil, fmt.Errorf("list routes: %w", err)
	}
	return slices.DeleteFunc(rules, func(x netlink.Rule) bool {
		return x.Protocol != reserved.ProtoFloating || x.Table != reserved.TableFloating || x.Dst == nil
	}), slices.DeleteFunc(routes, func(x netlink.Route) bool { return x.Dst == nil }), nil
}

func delDelivery(a netip.Addr) error {
	rule, route := delivery(a)
	for _, err := range []error{netlink.RuleDel(rule), netlink.RouteDel(route)} {
		if err != nil && !nl.Absent(err) {
			return fmt.Errorf("delete the rule and route of %s: %w", a, err)
		}
	}
	return nil
}

// delDeliveries deletes the rules and routes of all addresses.
func delDeliveries() (err error) {
	for _, f := range families {
		rules, routes, lerr := f.deliveries()
		err = errors.Join(err, lerr)
		for _, x := range rules {
			err = errors.Join(err, delDelivery(addrOf(x.Dst.IP)))
		}
		for _, x := range routes {
			err = errors.Join(err, delDelivery(addrOf(x.Dst.IP)))
		}
	}
	return err
}

func (d *Dataplane) putFloating(o ingress.Floating) error {
	f := famOf(o)
	there, gone := floatingElems(o)
	if err := errors.Join(f.put(d.table, there...), f.remove(d.table, gone...)); err != nil {
		return err
	}
	rule, route := delivery(o.Addr)
	if err := netlink.RouteReplace(route); err != nil {
		return fmt.Errorf("add local route to %s: %w", o.Addr, err)
	}
	if err := netlink.RuleAdd(rule); err != nil && !nl.Exists(err) {
		return fmt.Errorf("add rule for %s: %w", o.Addr, err)
	}
	if was, _ := d.settled[o.Key()].(ingress.Floating); o.Keepers != "" && o.Keepers != was.Keepers {
		if err := errors.Join(d.promptOrphans(o), dropPassing(o)); err != nil {
			return err
		}
	}
	for _, number := range ingress.Numbers(o.Keepers) {
		d.holders[number] = true
	}
	d.settled[o.Key()] = o
	return nil
}

// resetEntered ends the servers' side of the connections that entered by a holder that has died. The new holder
// resets their clients, and the servers would wait for these until TCP's keepalive, if they use it.
func (d *Dataplane) resetEntered(o ingress.Node) error {
	if !d.holders[o.Number] {
		return nil
	}
	open := map[nft.Tuple]bool{}
	err := famOf(o).dropFlows(func(c nft.Conn) bool {
		if c.Mark == nodeMark(o.Number) && c.Proto == unix.IPPROTO_TCP {
			open[c.Reply] = true
		}
		return c.Mark == nodeMark(o.Number)
	})
	for _, task := range d.want.Tasks(o.Netns) {
		err = errors.Join(err, abort(task, open))
	}
	return err
}

// dropPassing deletes the entries of what this node's tasks and programs sent to an address while another node had
// it. A UDP client that keeps sending would otherwise miss the published port for ever.
func dropPassing(o ingress.Floating) error {
	if !o.Serves {
		return nil
	}
	return famOf(o).dropFlows(func(c nft.Conn) bool {
		return c.Proto != unix.IPPROTO_TCP && c.Orig.Dst.Addr() == o.Addr && c.Reply.Src == c.Orig.Dst
	})
}

func (d *Dataplane) delFloating(o ingress.Floating) error {
	delete(d.settled, o.Key())
	if err := delDelivery(o.Addr); err != nil {
		return err
	}
	return famOf(o).remove(d.table, slices.Concat(floatingElems(o))...)
}

func aliasElem(o ingress.Alias) elem {
	return elem{set: mapAliases, key: o.Link.AsSlice(), val: o.Addr.AsSlice()}
}
