package reserved

// TableBackends follows the instance's name in the host's table that leads to servers outside of the cluster. It exists
// only while one of the node's networks has a service with backends.
const TableBackends = "-backends"

// Chains of package internal/plane/backends/nft.
var (
	ToBackend = Hook{Host, TableBackends, "prerouting", NAT, Prerouting, -107,
		"sends connections to a stand-in address to its server outside of the cluster"}
	NoBackend = Hook{Host, TableBackends, "untranslated", Filter, Prerouting, -90,
		"drops other packets to stand-in addresses"}
	BackendInside = Hook{Host, TableBackends, "forward", Filter, Forward, 0,
		"refuses a backend whose address leads into a network, and a port that a backend lacks"}
	BackendHere = Hook{Host, TableBackends, "input", NAT, Input, 96,
		"gives connections to a backend on this node the node's address"}
)
