package nft

import (
	"fmt"
	"net"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/ingress"
	"github.com/shoalnet/shoal/internal/kernel/nl"
)

// diverted reports a routing rule that takes the packets for tasks away from their egress link, as those of VPNs do. The
// routes to virtual IPs are in the same table, so one link stands for all.
func diverted() ([]string, error) {
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list devices: %w", err)
	}
	for _, l := range links {
		if a := l.Attrs(); !strings.HasPrefix(a.Name, ingress.DevPrefix) || a.Flags&net.FlagUp == 0 {
			continue
		}
		addrs, _ := netlink.AddrList(l, unix.AF_INET) // the link may just have gone
		if len(addrs) == 0 {
			continue
		}
		other := slices.Clone(addrs[0].IP.To4())
		other[3] ^= 1 // of a /31
		routes, err := netlink.RouteGet(other)
		if err != nil || len(routes) == 0 || routes[0].Table == unix.RT_TABLE_MAIN || routes[0].LinkIndex == l.Attrs().Index {
			return nil, nil //nolint:nilerr // the plane overlay reports a missing route
		}
		rules, err := netlink.RuleListFiltered(unix.AF_INET, &netlink.Rule{Table: routes[0].Table}, netlink.RT_FILTER_TABLE)
		if err != nil || len(rules) == 0 {
			return nil, err
		}
		return []string{fmt.Sprintf("the routing rule \"%d: lookup %d\" takes the packets for this node's tasks, so its published ports "+
			"don't work, and tasks don't reach the outside", rules[0].Priority, routes[0].Table) + ingress.BeforeAdvice +
			fmt.Sprintf("let routes to single addresses come first with 'ip rule add pref %d lookup main suppress_prefixlength 30', "+
				"and run that whenever the VPN starts", max(rules[0].Priority-1, 1))}, nil
	}
	return nil, nil
}
