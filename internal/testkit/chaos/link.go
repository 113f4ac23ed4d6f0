package chaos

import (
	"context"
	"errors"
	"net/netip"
	"strconv"

	"github.com/shoalnet/shoal/internal/lab"
)

// This file has the faults that change a node's link. Traffic must work while they last.

// movedBy is what a node's address grows by when it changes. No other address of a run is there.
const movedBy = 128

// smallerMTU lets both ends of a node's cable carry less.
func (w *world) smallerMTU(ctx context.Context) (*fault, error) {
	n, err := w.victim()
	if err != nil {
		return nil, err
	}
	set := func(ctx context.Context, mtu int) error {
		return errors.Join(inNetns(ctx, w.labNode(n).Netns, "ip", "link", "set", "eth0", "mtu", strconv.Itoa(mtu)),
			inNetns(ctx, w.underlay(), "ip", "link", "set", n, "mtu", strconv.Itoa(mtu)))
	}
	mtu := pick(w, []int{1280, 1329, 1330, 1420})
	if site := w.labNode(n).Site; site != "" {
		w.say("  fault: the uplink of site %s has an MTU of %d, and drops ICMP", site, mtu)
		return w.changeSite(ctx, site, func(s *lab.Site) { s.MTU, s.NoICMP = mtu, true },
			func(s *lab.Site, was lab.Site) { s.MTU, s.NoICMP = was.MTU, was.NoICMP })
	}
	w.say("  fault: %s's link has an MTU of %d", n, mtu)
	return &fault{nodes: []string{n}, heal: func(ctx context.Context) error { return set(ctx, w.lab.MTU) }}, set(ctx, mtu)
}

// otherAddress gives a node another address, which it keeps.
func (w *world) otherAddress(context.Context) (*fault, error) {
	n, err := w.victim()
	if err != nil {
		return nil, err
	}
	to := w.labNode(n).Addr.As4()
	to[3] ^= movedBy
	w.say("  fault: %s gets the address %s", n, netip.AddrFrom4(to))
	return &fault{nodes: []string{n}, heal: func(context.Context) error { return nil }}, w.lab.Readdress(n, netip.AddrFrom4(to))
}
