// Package host implements announce.Kernel for the network namespace of the calling thread.
package host

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"net"
	"net/netip"
	"time"

	rawlink "github.com/mdlayher/netlink"
	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"github.com/shoalnet/shoal/internal/kernel/nl"
	"github.com/shoalnet/shoal/internal/kernel/reserved"
	"github.com/shoalnet/shoal/internal/plane/announce"
)

// Kernel has the floating addresses of one agent.
type Kernel struct{ mark uint32 }

// New returns the Kernel of the agent with an instance name.
func New(instance string) Kernel {
	return Kernel{mark: reserved.MetricFloating | crc32.ChecksumIEEE([]byte(instance))&0xffff}
}

// Observe implements announce.Kernel.
func (k Kernel) Observe() (announce.State, error) {
	s := announce.State{Placed: map[announce.Placement]time.Duration{}}
	links, err := nl.Dump(netlink.LinkList)
	if err != nil {
		return s, fmt.Errorf("list devices: %w", err)
	}
	addrs, err := nl.Dump(listAddrs)
	if err != nil {
		return s, fmt.Errorf("list addresses: %w", err)
	}
	for _, l := range links {
		at := l.Attrs()
		// IFF_RUNNING follows the carrier up to a second later.
		const up = unix.IFF_UP | unix.IFF_LOWER_UP
		d := announce.Device{Index: at.Index, Name: at.Name, Up: at.RawFlags&up == up}
		if at.EncapType == "ether" && len(at.HardwareAddr) == 6 && at.RawFlags&unix.IFF_NOARP == 0 {
			d.MAC = at.HardwareAddr
		}
		for _, a := range addrs[at.Index] {
			if a.metric == k.mark {
				s.Placed[announce.Placement{Addr: a.Addr(), Device: d.Name}] = a.left
			} else {
				d.Addrs = append(d.Addrs, a.Prefix)
			}
		}
		s.Devices = append(s.Devices, d)
	}
	return s, nil
}

// Apply implements announce.Kernel.
func (k Kernel) Apply(op announce.Op) error {
	if err := k.apply(op); err != nil {
		return fmt.Errorf("can't %s: %w", op, err)
	}
	return nil
}

func (k Kernel) apply(op announce.Op) error {
	if op.Action == announce.AddDevice {
		return addDevice()
	}
	l, err := netlink.LinkByName(op.Device)
	switch {
	case err != nil:
	case op.Action == announce.Put:
		err = k.putAddr(l.Attrs().Index, op.Addr, op.Lifetime)
	case op.Action == announce.Remove:
		err = removeAddr(l.Attrs().Index, op.Addr)
	case l.Type() == "veth":
		err = netlink.LinkDel(l)
	}
	if op.Action != announce.Put && nl.Absent(err) {
		return nil
	}
	return err
}

func addDevice() error {
	attrs := netlink.NewLinkAttrs()
	attrs.Name = reserved.DevRouted
	veth := netlink.NewVeth(attrs)
	veth.PeerName = reserved.DevRoutedEnd
	if err := netlink.LinkAdd(veth); err != nil && !nl.Exists(err) {
		return err
	}
	for _, name := range []string{reserved.DevRoutedEnd, reserved.DevRouted} {
		l, err := netlink.LinkByName(name)
		if err == nil {
			err = netlink.LinkSetUp(l)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// Cleanup removes the agent's floating addresses, and their device.
func (k Kernel) Cleanup() error {
	have, err := k.Observe()
	if err != nil {
		return err
	}
	for _, op := range announce.Diff(nil, have, 0) {
		err = errors.Join(err, k.Apply(op))
	}
	return err
}

// Watch implements announce.Kernel.
func (Kernel) Watch(ctx context.Context, changed func()) error {
	c, err := rawlink.Dial(unix.NETLINK_ROUTE, &rawlink.Config{
		Groups: unix.RTMGRP_LINK | unix.RTMGRP_IPV4_IFADDR | unix.RTMGRP_IPV6_IFADDR,
	})
	if err != nil {
		return fmt.Errorf("subscribe to changes of devices: %w", err)
	}
	defer c.Close()
	defer context.AfterFunc(ctx, func() { _ = c.SetReadDeadline(time.Unix(1, 0)) })()
	for {
		changed()
		if _, err := c.Receive(); ctx.Err() != nil {
			return nil
		} else if err != nil && !errors.Is(err, unix.ENOBUFS) {
			return fmt.Errorf("read changes of devices: %w", err)
		}
	}
}

// Router implements announce.Kernel. It looks up an address for benchmarks (RFC 2544, RFC 5180), because a list of all
// routes may be huge.
func (Kernel) Router(d announce.Device, v6 bool) netip.Addr {
	far := net.ParseIP("198.19.255.254")
	if v6 {
		far = net.ParseIP("2001:2::1")
	}
	routes, err := netlink.RouteGetWithOptions(far, &netlink.RouteGetOptions{OifIndex: d.Index})
	if err != nil || len(routes) == 0 || routes[0].LinkIndex != d.Index {
		return netip.Addr{}
	}
	router, _ := netip.AddrFromSlice(routes[0].Gw)
	return router.Unmap()
}
