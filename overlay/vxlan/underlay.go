package vxlan

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/overlay"
)

// underlay is how the node's packets leave for the other nodes. The routes decide that, not the
// device that has the node's address: hosts that are routed by BGP have their address on lo.
type underlay struct {
	addr  netip.Addr
	peers string // see overlay.Underlay
	stamp nl.Stamp
	read  time.Time
	exits []exit // to the peers
	outer []exit // by the default route

	seen atomic.Pointer[senders]
}

// exit is a next hop's device, with the MTU of its route if that has one.
type exit struct{ index, mtu int }

// senders are devices by name, and the smallest MTU among them and their routes.
type senders struct {
	names []string
	mtu   int
}

// lookupsPerSecond bounds the work on a host of a large cluster whose routes keep changing.
const lookupsPerSecond = 50

// elsewhere has an address of documentation space (RFC 5737, RFC 3849) for each family. Looking
// one up finds the default route, and sends nothing.
var elsewhere = map[bool]string{false: "203.0.113.1", true: "2001:db8::1"}

// UnderlayMTU returns the smallest MTU, in bytes, of the devices and routes that lead to the other
// nodes, or 0 if it is unknown. It may be called from any goroutine.
func (d *Dataplane) UnderlayMTU() int { return d.underlay.last().mtu }

// UnderlayDevices returns the sorted names of the devices that send to the other nodes. It may be
// called from any goroutine.
func (d *Dataplane) UnderlayDevices() []string { return slices.Clone(d.underlay.last().names) }

func (u *underlay) last() senders {
	if s := u.seen.Load(); s != nil {
		return *s
	}
	return senders{}
}

// observeUnderlay reports the node's address, and the MTU towards the other nodes.
func (d *Dataplane) observeUnderlay(have *overlay.State, want overlay.State, host *place) error {
	u := &d.underlay
	w, _ := want.Get(overlay.Underlay{}.Key()).(overlay.Underlay)
	i := slices.IndexFunc(host.addrs, func(a netlink.Addr) bool { return addrOf(a.IP) == w.Addr })
	if i < 0 {
		u.seen.Store(nil)
		return nil
	}
	have.Add(w)
	if err := d.readExits(w.Addr, w.Peers); err != nil {
		return err
	}
	s := sendersOf(u.exits, host)
	if s.mtu == 0 { // the node is alone, or has lost its routes
		s = sendersOf([]exit{{index: host.addrs[i].LinkIndex}}, host)
	}
	if s.mtu == 0 {
		s = sendersOf(u.outer, host)
	}
	if s.mtu == 0 {
		s = u.last()
	}
	u.seen.Store(&s)
	have.UnderlayMTU = s.mtu
	return nil
}

// sendersOf describes the exits' devices. It leaves out those that put no packet on a network.
func sendersOf(exits []exit, host *place) senders {
	var s senders
	for _, e := range exits {
		l := host.byIndex[e.index]
		if l == nil || l.Attrs().Flags&net.FlagLoopback != 0 || l.Type() == "dummy" || l.Type() == "vrf" {
			continue
		}
		s.names = append(s.names, l.Attrs().Name)
		for _, mtu := range []int{l.Attrs().MTU, e.mtu} {
			if mtu > 0 && (s.mtu == 0 || mtu < s.mtu) {
				s.mtu = mtu
			}
		}
	}
	s.names = slices.Compact(slices.Sorted(slices.Values(s.names)))
	return s
}

// readExits looks up the routes from an address to the peers, if they may have changed.
func (d *Dataplane) readExits(from netip.Addr, peers string) error {
	u := &d.underlay
	stamp, ok := d.cfg.Notices.At(d.real(""), "")
	age := time.Since(u.read)
	stands := ok && age < sweepPeriod && stamp.Since(u.stamp)&(nl.Links|nl.Addrs|nl.Routes|nl.Policies) == 0
	pause := time.Duration(strings.Count(peers, " ")/lookupsPerSecond) * time.Second
	if u.addr == from && (age < pause || stands && u.peers == peers) {
		return nil
	}
	s, err := d.dial("")
	if err != nil {
		return err
	}
	defer s.h.Close()
	exits, err := s.exits(from, peers)
	if err != nil {
		return err
	}
	outer, err := s.exits(from, elsewhere[from.Is6()])
	if err != nil {
		return err
	}
	u.addr, u.peers, u.stamp, u.read, u.exits, u.outer = from, peers, stamp, time.Now(), exits, outer
	return nil
}

// exits returns every next hop of the routes from an address to others, which are separated by spaces.
func (s *space) exits(from netip.Addr, to string) ([]exit, error) {
	var out []exit
	for text := range strings.FieldsSeq(to) {
		if text == from.String() {
			continue
		}
		// The entry of the table has all next hops, and no MTU that was learned from a router. It has
		// no device if it names a nexthop object and net.ipv4.nexthop_compat_mode is 0.
		for _, entry := range []bool{true, false} {
			routes, err := s.h.RouteGetWithOptions(net.ParseIP(text), &netlink.RouteGetOptions{SrcAddr: from.AsSlice(), FIBMatch: entry})
			if err != nil && !nl.NoRoute(err) {
				return nil, fmt.Errorf("look up the route to %s: %w", text, err)
			}
			if err != nil || len(routes) == 0 || routes[0].Type != unix.RTN_UNICAST {
				break
			}
			hops := hopsOf(routes[0])
			for _, e := range hops {
				if !slices.Contains(out, e) {
					out = append(out, e)
				}
			}
			if len(hops) > 0 {
				break
			}
		}
	}
	return out, nil
}

func hopsOf(r netlink.Route) (out []exit) {
	if r.LinkIndex > 0 {
		out = append(out, exit{r.LinkIndex, r.MTU})
	}
	for _, hop := range r.MultiPath {
		out = append(out, exit{hop.LinkIndex, r.MTU})
	}
	return out
}
