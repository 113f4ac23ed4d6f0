// Package plaintcp lets busy TCP connections leave the VXLAN tunnel, which many cards can't offload.
//
// An inner connection is one of tasks. For a busy one, its two nodes' agents open an outer connection, which is real
// TCP between the nodes. From then on, eBPF programs give inner packets the outer connection's addresses, ports and
// sequence numbers, and restore them at the other node. The programs run in the hub: a namespace without a name, which
// has a link to each network and one to the host. The hub ends with the agent, and VXLAN takes over.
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
