package nft

import (
	"net/netip"
	"slices"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nft"
	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// Routes and the relay don't name their instance. This file tells those of another agent in the host's namespace.

// ownRoutes removes the routes to another agent's VIPs from a list. own has devices that are known to be this instance's.
func ownRoutes(instance string, rs []nl.Route, own map[int]string) []nl.Route {
	foreign, theirs := map[int]bool{}, map[netip.Addr]bool{}
	for _, r := range rs {
		if r.Type == unix.RTN_UNREACHABLE || own[r.Dev] != "" {
			continue
		}
		if _, known := foreign[r.Dev]; !known {
			l, err := netlink.LinkByIndex(r.Dev)
			foreign[r.Dev] = err == nil && nl.OfOtherAgent(instance, l)
		}
		theirs[r.Dst.Addr()] = foreign[r.Dev]
	}
	return slices.DeleteFunc(rs, func(r nl.Route) bool { return theirs[r.Dst.Addr()] })
}

// othersRelay reports whether another agent has floating addresses, and so needs the relay.
func othersRelay(instance string) bool {
	tables, _ := nft.OfOtherAgents(instance, reserved.TablePublish) // without them, no other agent is known
	return slices.ContainsFunc(tables, func(t nft.TableName) bool {
		addrs, _ := nft.Elems(t.Family, t.Name, setFloating)
		return len(addrs) > 0
	})
}
