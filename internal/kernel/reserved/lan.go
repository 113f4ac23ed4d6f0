package reserved

import "net/netip"

// Names and numbers of networks on the LAN.
const (
	// DevLAN and a digest is the device by which a node reaches its own tasks on a parent.
	DevLAN = "shl"
	// AliasLAN begins the alias of each device that is made for such a network, in a task or on the host.
	AliasLAN = "shoal-lan "
	ProtoLAN = 86
	// MetricBehindLAN is added to the metric of a task's default route by an overlay, if it is also on a LAN.
	MetricBehindLAN = 1 << 25
)

// LANSources and LANSources6 have an address for each DevLAN. The node uses it where it has none in the task's subnet.
var (
	LANSources  = netip.MustParsePrefix("169.254.8.0/21")
	LANSources6 = netip.MustParsePrefix("fd53:686f:616c:3::/112")
)
