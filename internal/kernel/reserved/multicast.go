package reserved

import "net/netip"

// GroupRoutes lead multicast and broadcast to a task's first network that carries them, also if its default route has
// another, or if it has none.
var GroupRoutes = []netip.Prefix{netip.MustParsePrefix("224.0.0.0/4"), netip.MustParsePrefix("255.255.255.255/32")}

// TableMulticast is the table of family netdev in the namespace of a network that carries multicast.
const TableMulticast = "shoal-multicast"

// Ingress is the point of a device at which netfilter calls a chain, before Prerouting.
const Ingress = "ingress"

// Copy has a chain at each task's device and at the VXLAN device. Its name ends with the device's.
var Copy = Hook{Network, TableMulticast, "from-*", Filter, Ingress, 0,
	"copies multicast and broadcast to the tasks and nodes that are members (with --opt multicast)"}
