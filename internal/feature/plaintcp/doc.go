// Package plaintcp lets busy TCP connections leave the VXLAN tunnel, which many cards can't offload.
//
// An inner connection is one of tasks. For a busy one, its two nodes' agents open an outer connection, which is real
// TCP between the nodes. From then on, eBPF programs give inner packets the outer connection's addresses, ports and
// sequence numbers, and restore them at the other node. The programs run in the hub: a namespace without a name, which
// has a link to each network and one to the host. The hub ends with the agent, and VXLAN takes over.
//
// # The end of an inner connection
//
// A reset waits for the data before it, because the tunnel may be faster, and nothing repeats data after a reset. The
// sender's node holds the reset back until that data is acknowledged, and for 0.5 s at most. It keeps a copy of the last
// data, and repeats the unacknowledged part in the tunnel first. Bulk transfers aren't copied.
//
// A FIN may overtake the data before it. What TCP then repeats within 0.15 s takes the outer connection. In the tunnel
// it would overtake that data too, and the receiver would drop the rest for its older timestamps.
//
// # Reuse
//
// An outer connection is spare when its inner one has ended, or has been quiet for 0.2 s. The programs of the node that
// opened it offer it to the next inner connection of that network, without the agents. The offer and the other node's
// consent travel on the outer connection, behind all earlier data. Meanwhile the new inner connection uses VXLAN.
//
// Each packet's urgent pointer tells which offer it belongs to, so a late packet never reaches the next inner connection.
// The agents open further outer connections while the tunnel stays busy. Spare ones end after 10 s with little traffic.
//
// # Map
//
//   - host: the hub, its programs, and the sockets of outer connections
//   - onnode: opens, accepts, watches and ends outer connections
//
// Elsewhere: internal/plane/fastpath/tc/plain.go, internal/kernel/reserved/plaintcp.go, integration/plaintcp_test.go.
//
// Manual: docs/guides/plain-tcp.md.
package plaintcp
