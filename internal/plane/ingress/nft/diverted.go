package nft

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/plane/ingress"
)

// diverted reports routing rules that take the packets for tasks away from their egress link, as those of VPNs do.
// A rule is reported once.
func diverted() ([]ingress.Fault, error) {
	ways, err := egressWays()
	if err != nil {
		return nil, err
	}
	var out []ingress.Fault
	var advised []string
	for _, w := range ways {
		routes, err := netlink.RouteGet(w.to.AsSlice())
		if err != nil || len(routes) == 0 {
			continue // the planes report a missing route
		}
		rule, err := nl.Diverted(w.to, routes[0], w.dev)
		if err != nil {
			return nil, err
		}
		if rule == nil || slices.Contains(advised, rule.Advice()) {
			continue
		}
		const effect = "this node's tasks, so its published ports don't work, and tasks don't reach the outside"
		advised = append(advised, rule.Advice())
		out = append(out, ingress.Fault{Message: fmt.Sprintf("%s takes the packets for %s", rule, effect), Advice: rule.Advice()})
	}
	return out, nil
}

// egressWay is an address that the host must send to an egress link.
type egressWay struct {
	to  netip.Addr
	dev int
}

// egressWays lists the other ends of the egress links.
func egressWays() ([]egressWay, error) {
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return nil, fmt.Errorf("list devices: %w", err)
	}
	var out []egressWay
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
		out = append(out, egressWay{to: addrOf(other), dev: l.Attrs().Index})
	}
	return out, nil
}
