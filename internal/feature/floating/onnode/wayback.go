package onnode

import (
	"fmt"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/feature/floating/election"
	"github.com/shoalnet/shoal/internal/node/doctor"
)

// deadEnd is a floating address on a device by which the node can't answer. Only --interface chooses such a device.
type deadEnd struct {
	ip     netip.Addr // invalid: there is none
	device string
	table  int // a routing table for the advice, which differs between devices
}

// deadEndOf returns the first IP address for whose version the device has neither a subnet nor a router.
func deadEndOf(a *address) deadEnd {
	l := a.link
	if l == nil || a.mode == election.Route || a.mode == election.Command || a.in.Barred || a.unusable != nil {
		return deadEnd{}
	}
	for _, ip := range a.Addrs {
		subnet := func(p netip.Prefix) bool { return p.Addr().Is6() == ip.Is6() && !p.Addr().IsLinkLocalUnicast() }
		router := func(r netip.Addr) bool { return r.Is6() == ip.Is6() }
		if !slices.ContainsFunc(l.device.Addrs, subnet) && !slices.ContainsFunc(l.routers, router) {
			return deadEnd{ip: ip, device: l.device.Name, table: 1000 + l.device.Index}
		}
	}
	return deadEnd{}
}

// finding is only a warning, because some networks accept answers that leave by another link.
func (d deadEnd) finding(subject string) doctor.Finding {
	// Linux deletes a device's IPv4 routes with its last address, so the floating address must not be the only one.
	ip, anchor := "ip", fmt.Sprintf("ip address replace 169.254.0.2/32 dev %s; ", d.device)
	if d.ip.Is6() {
		ip, anchor = "ip -6", ""
	}
	return doctor.Warn(
		fmt.Sprintf("%sthe answers from %s leave by another link, and may get lost, because %s has neither an address "+
			"of that IP version nor a router", subject, d.ip, d.device),
		fmt.Sprintf("name the link's ROUTER, also at each boot: %[1]s%[2]s route replace default via ROUTER dev %[3]s onlink table %[4]d; "+
			"%[2]s rule add oif %[3]s lookup %[4]d; %[2]s rule add from %[5]s lookup %[4]d; for published ports, "+
			"doctor on the holder then prints two more commands", anchor, ip, d.device, d.table, d.ip))
}
