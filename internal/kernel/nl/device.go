package nl

import (
	"fmt"
	"net/netip"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

// DeviceAt returns the MAC address and the IP addresses of a device in the network namespace that
// a file stands for.
func DeviceAt(file, dev string) (mac string, addrs []netip.Addr, err error) {
	target, err := netns.GetFromPath(file)
	if err != nil {
		return "", nil, fmt.Errorf("network namespace %s: %w", file, err)
	}
	defer target.Close()
	h, err := netlink.NewHandleAt(target, unix.NETLINK_ROUTE)
	if err != nil {
		return "", nil, fmt.Errorf("network namespace %s: %w", file, err)
	}
	defer h.Close()
	l, err := h.LinkByName(dev)
	if err != nil {
		return "", nil, fmt.Errorf("device %s of network namespace %s: %w", dev, file, err)
	}
	list, err := Dump(func() ([]netlink.Addr, error) { return h.AddrList(l, unix.AF_UNSPEC) })
	for _, a := range list {
		if ip, ok := netip.AddrFromSlice(a.IP); ok {
			addrs = append(addrs, ip.Unmap())
		}
	}
	return l.Attrs().HardwareAddr.String(), addrs, err
}
