package walk

import (
	"fmt"
	"net/netip"
	"strings"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
)

// diverted drops a packet that belongs on an egress link, if a routing rule of the host has given it another device.
func (w *walk) diverted(dst netip.Addr, taken netlink.Route, dev string) bool {
	if w.at.Netns != "" || taken.Table == unix.RT_TABLE_MAIN {
		return false
	}
	routes, _ := nl.ListRoutes(nl.RouteFilter{}, func(*nl.RouteFields) bool { return true }) // without them, the walk goes on
	for _, r := range routes {
		if r.Table != unix.RT_TABLE_MAIN || !r.Dst.Contains(dst) {
			continue
		}
		l, err := netlink.LinkByIndex(r.Dev)
		if err != nil || !strings.HasPrefix(l.Attrs().Name, reserved.DevEgress) {
			continue
		}
		if rule, _ := nl.Diverted(dst, taken, r.Dev); rule != nil {
			w.drop(fmt.Sprintf("%s sends the packets for %s to %s, away from their network", rule, dst, dev), rule.Advice())
			return true
		}
	}
	return false
}
