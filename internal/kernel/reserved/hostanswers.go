package reserved

// These chains let a task get the UDP answers of a node's program that listens on all addresses.
var (
	HostAsked     = Hook{Host, TableEgress, "asked", Filter, Input, 0, "remembers the address at which a task sends UDP to the node"}
	HostAnswered  = Hook{Host, TableEgress, "answers", Filter, Output, -350, "gives the node's UDP answers to a task the address that it has asked"}
	HostAsked6    = Hook{Host, TableEgress6, "asked", Filter, Input, 0, "remembers the IPv6 address at which a task sends UDP to the node"}
	HostAnswered6 = Hook{Host, TableEgress6, "answers", Filter, Output, -350, "gives the node's UDP answers to a task the IPv6 address that it has asked"}
)
