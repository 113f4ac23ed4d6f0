package reserved

import "net/netip"

// ProxyUser is the user and the group of the proxy. Debian reserves the number, and systemd leaves it unused.
const ProxyUser = 65521

// The proxy's nftables tables.
const (
	TableProxy = "-proxy"      // in the host's namespace, after the instance's name
	TableSlots = "shoal-slots" // in a network's namespace
)

// The source addresses of the proxy's connections to replicas. No device has them.
var (
	ProxyAddr  = netip.MustParseAddr("169.254.1.2")
	ProxyAddr6 = netip.MustParseAddr("fd53:686f:616c:1::2")
)

// The chains of package internal/feature/routes/slots/nft.
var (
	ProxySource = Hook{Host, TableProxy, "source", NAT, Postrouting, 94,
		"gives the proxy's connections to replicas their own source address"}
	ProxySlots = Hook{Network, TableSlots, "replicas", NAT, Prerouting, -106,
		"sends each of the proxy's connections to the replica that it has selected"}
)
