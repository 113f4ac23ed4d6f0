package lan

import (
	"maps"
	"net/netip"
	"slices"

	"github.com/shoalnet/shoal/internal/plane/announce"
	"github.com/shoalnet/shoal/spec"
)

// Kernel reads and changes a node's kernel. All methods but Host are called from one goroutine at a time.
type Kernel interface {
	// Host reads the node's own devices.
	Host() (Host, error)
	// Links reads the devices that Put has made on the host and in some tasks' namespaces. gone are the namespaces that
	// it has read before, and that aren't among these any more, or were replaced.
	Links(namespaces []string) (links map[Place]Link, gone []string, err error)
	// Put makes a device as wanted.
	Put(Place, Link) error
	// Delete removes a device.
	Delete(Place) error
	// Release removes the devices of a namespace that is gone. The kernel would take its time, and they would answer
	// meanwhile.
	Release(netns string) error
	// Announce tells the LAN that a task's device has some addresses.
	Announce(Place, []netip.Addr) error
	// Listen joins the link of a host's device. See announce.Kernel.Open.
	Listen(dev string, heard func(announce.Frame)) (announce.Device, announce.Link, error)
}

// Neighbours is a Kernel that can give a device permanent neighbours, and change nothing else.
type Neighbours interface {
	AddNeighs(Place, map[netip.Addr]string) error
}

// Host has a node's devices.
type Host struct {
	Devices []HostDevice // that can be parents, by index
	Addrs   []netip.Addr // of all its devices
	// Own are those that last, with their subnets. They lack the addresses of Shoal and of container runtimes.
	Own []netip.Prefix
}

// HostDevice is a device that can be a parent.
type HostDevice struct {
	Name    string
	Index   int
	MAC     string
	MTU     int
	Carrier bool // it is up, and has a link
	Addrs   []netip.Prefix
}

// Spec returns the device as the managers know it.
func (d HostDevice) Spec() spec.Device {
	out := spec.Device{Name: d.Name}
	for _, p := range d.Addrs {
		if !p.IsSingleIP() && !p.Addr().IsLinkLocalUnicast() {
			out.Subnets = append(out.Subnets, p.Masked())
		}
	}
	slices.SortFunc(out.Subnets, netip.Prefix.Compare)
	out.Subnets = slices.Compact(out.Subnets)
	out.Subnets = out.Subnets[:min(len(out.Subnets), spec.MaxDeviceSubnets)]
	return out
}

// KindVLAN is the Kind of a parent that Shoal has made. The other kinds are the drivers.
const KindVLAN = "vlan"

// Shape is what can't be changed of a device.
type Shape struct {
	Kind, Parent string
	Mode         string // of a VLAN its ID
	Owner        string // the network's ID, or on the host the agent's instance
}

// Link is a device with all that is on it.
type Link struct {
	Shape
	// Finished is set from the end of a Put that switches the device on, until one that switches it off.
	Finished bool
	Up       bool
	MAC      string         // empty: the kernel's choice
	MTU      int            // 0: the kernel's choice
	Addrs    []netip.Prefix // but for those from routers
	Routes   []Route
	Neighs   map[netip.Addr]string // permanent ones
	Sysctls  map[string]string     // by names like ipv4/arp_ignore; see Settings
}

// Settings are all sysctls that a Link may have.
var Settings = []string{"ipv4/arp_ignore", "ipv4/forwarding", "ipv4/rp_filter", "ipv6/accept_dad", "ipv6/accept_ra",
	"ipv6/accept_ra_defrtr", "ipv6/accept_ra_rt_info_max_plen", "ipv6/autoconf", "ipv6/disable_ipv6"}

// Route is a route by a Link.
type Route struct {
	Dst      netip.Prefix
	Via, Src netip.Addr
	Metric   int
}

// fault says how a device differs from a wanted one that is up, or returns "".
func (want Link) fault(have Link) string {
	switch {
	case have.Shape != want.Shape:
		return "no such device"
	case !have.Finished || !have.Up:
		return "it is down"
	case want.MAC != "" && have.MAC != want.MAC:
		return "another MAC address"
	case want.MTU != 0 && have.MTU != want.MTU:
		return "another MTU"
	case !sameSet(want.Addrs, have.Addrs):
		return "other addresses"
	case !sameSet(want.Routes, have.Routes):
		return "other routes"
	case !maps.Equal(want.Neighs, have.Neighs):
		return "other neighbours"
	}
	for _, name := range Settings {
		// A kernel without IPv6 has none of its settings.
		if is, exists := have.Sysctls[name]; exists && want.Sysctls[name] != "" && is != want.Sysctls[name] {
			return "another " + name
		}
	}
	return ""
}

func sameSet[T comparable](a, b []T) bool {
	return len(a) == len(b) && !slices.ContainsFunc(a, func(x T) bool { return !slices.Contains(b, x) })
}
